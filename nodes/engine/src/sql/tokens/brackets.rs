//! Rewrites tokens whose meaning depends on what came before them within the same pair of brackets.

use std::mem;

use datafusion::sql::sqlparser::{keywords::Keyword, tokenizer::Token};

use super::edits::{Edits, make_quoted};
use crate::sql::{
    markers::{COUNT_OF_LIMIT, Exclusion, GROUPING_SETS, USING_ALIAS},
    semantics::set_functions::returns_rows,
};

/// What has been seen since an opening bracket, outside of further brackets.
#[derive(Default)]
struct Level {
    opening: usize,
    has_select: bool,
    /// The JOINs that have no ON or USING yet.
    open_joins: Vec<usize>,
    last_join: usize,
    /// Where PARTITION BY or ORDER BY begins, whichever comes first.
    first_keys: Option<usize>,
    /// Where the last ROWS, RANGE or GROUPS stands.
    frame: Option<usize>,
    /// Whether the brackets are those of `substring(text SIMILAR pattern ESCAPE character)`.
    has_similar: bool,
    /// Whether the brackets hold a query that begins with further brackets.
    is_bracketed_query: bool,
    /// Whether a sub-query begins the first item of an `IN` list, and the item has not ended yet.
    has_open_item: bool,
}

impl Level {
    /// Looks at the brackets that open right after these, once they have closed.
    fn note_first_brackets(&mut self, edits: &Edits, inner: &Self, closing: usize) {
        use Keyword::{EXCEPT, FETCH, FOR, INTERSECT, LIMIT, OFFSET, ORDER, UNION};
        let begins_with_query = inner.has_select || inner.is_bracketed_query;
        let is_whole_query = *edits.get_token(closing + 1) == Token::RParen
            || matches!(
                edits.get_keyword(closing + 1),
                EXCEPT | FETCH | FOR | INTERSECT | LIMIT | OFFSET | ORDER | UNION
            );
        self.has_open_item = begins_with_query && !is_whole_query && self.follows(edits, "in");
        self.is_bracketed_query = begins_with_query && is_whole_query;
    }

    /// Whether the brackets follow this word.
    fn follows(&self, edits: &Edits, word: &str) -> bool {
        edits.has_words(self.opening.wrapping_sub(1), word)
    }
}

#[derive(Default)]
pub(super) struct Brackets {
    current: Level,
    outer: Vec<Level>,
}

impl Brackets {
    /// Call for each position in order.
    pub(super) fn rewrite_clause(&mut self, edits: &mut Edits, at: usize) {
        let level = &mut self.current;
        match (edits.get_token(at), edits.get_keyword(at)) {
            (Token::LParen | Token::LBracket, _) => {
                self.outer.push(mem::replace(level, Level { opening: at, ..Level::default() }));
            }
            (Token::RParen | Token::RBracket, _) => {
                rewrite_alias(edits, level, at);
                move_fetch_count(edits, level, at);
                enclose_first_item(edits, level, at);
                let closed = mem::replace(level, self.outer.pop().unwrap_or_default());
                if closed.opening == level.opening + 1 {
                    level.note_first_brackets(edits, &closed, at);
                }
            }
            // After a dot, any word is a name.
            _ if *edits.get_token(at.wrapping_sub(1)) == Token::Period => {}
            (Token::Comma, _) => {
                level.open_joins.clear();
                enclose_first_item(edits, level, at);
            }
            (_, Keyword::WHERE) => level.open_joins.clear(),
            (_, Keyword::SELECT) => {
                level.has_select = true;
                level.open_joins.clear();
            }
            (_, Keyword::FROM) if level.has_select && !edits.has_words(at - 1, "distinct") => {
                remove_star(edits, at + 1)
            }
            (_, Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT) if !self.outer.is_empty() => {
                begin_with_select(edits, level, self.outer.last())
            }
            (_, Keyword::JOIN) => {
                level.last_join = at;
                remove_star(edits, at + 1);
                level.open_joins.extend(needs_condition(edits, at).then_some(at));
            }
            (_, Keyword::ON) => close_join(edits, level, at),
            (_, Keyword::USING) if *edits.get_token(at + 1) == Token::LParen => close_join(edits, level, at),
            (_, Keyword::PARTITION | Keyword::ORDER) if edits.has_words(at + 1, "by") => {
                level.first_keys.get_or_insert(at);
            }
            (_, Keyword::ROWS | Keyword::RANGE | Keyword::GROUPS) => level.frame = Some(at),
            (_, Keyword::EXCLUDE) => mark_exclusion(edits, level, at),
            (Token::SingleQuotedString(_), _) if level.frame.is_some() => enclose_offset(edits, at),
            (_, Keyword::GROUPING) if level.follows(edits, "sets") && edits.has_words(at + 1, "sets") => {
                edits.replace(at, [make_quoted(GROUPING_SETS)]);
                edits.remove(at + 1, 1);
            }
            (_, Keyword::SIMILAR) if level.follows(edits, "substring") && !edits.has_words(at + 1, "to") => {
                level.has_similar = true;
                edits.replace(at, [Token::make_keyword("FROM")]);
            }
            (_, Keyword::ESCAPE) if level.has_similar => edits.replace(at, [Token::make_keyword("FOR")]),
            _ => {}
        }
    }
}

/// The parser takes only a literal or a placeholder as the count of FETCH FIRST, so one in brackets moves to a LIMIT.
fn move_fetch_count(edits: &mut Edits, level: &Level, closing: usize) {
    let start = level.opening.wrapping_sub(2);
    if edits.has_words(start, "fetch first") || edits.has_words(start, "fetch next") {
        edits.replace(start, [Token::make_keyword("LIMIT")]);
        edits.remove(start + 1, 1);
        edits.insert_before(closing + 1, ["FETCH", "FIRST"].map(Token::make_keyword));
        edits.insert_before(closing + 1, [Token::SingleQuotedString(COUNT_OF_LIMIT.into())]);
    }
}

/// The parser takes `IN ((SELECT 1), 2)` for the start of `IN (query)`. The list becomes `IN (coalesce((SELECT 1)), 2)`.
fn enclose_first_item(edits: &mut Edits, level: &mut Level, end: usize) {
    if mem::take(&mut level.has_open_item) {
        edits.insert_before(level.opening + 1, [Token::make_keyword("coalesce"), Token::LParen]);
        edits.insert_before(end, [Token::RParen]);
    }
}

/// `FROM t *` reads a table with those that inherit from it, as `FROM t` does.
fn remove_star(edits: &mut Edits, table: usize) {
    let end = [table + 1, table + 3, table + 5].into_iter().find(|end| *edits.get_token(*end) != Token::Period);
    if let Some(end) = end
        && edits.is_name(table)
        && *edits.get_token(end) == Token::Mul
    {
        edits.remove(end, 1);
    }
}

fn needs_condition(edits: &Edits, join: usize) -> bool {
    use Keyword::{CROSS, FULL, INNER, LEFT, NATURAL, OUTER, RIGHT};
    let mut before = (join.saturating_sub(3)..join).rev().map(|at| edits.get_keyword(at));
    !matches!(before.find(|word| !matches!(word, INNER | LEFT | RIGHT | FULL | OUTER)), Some(CROSS | NATURAL))
}

/// `a LEFT JOIN b JOIN c ON p ON q` becomes `a LEFT JOIN (b JOIN c ON p) ON q`.
fn close_join(edits: &mut Edits, level: &mut Level, condition: usize) {
    if let Some(join) = level.open_joins.pop()
        && join != level.last_join
    {
        edits.insert_before(join + 1, [Token::LParen]);
        edits.insert_before(condition, [Token::RParen]);
    }
}

/// Rewrites `USING (k) AS j`, and gives `json_to_record(doc) AS (a int)` the name of its function.
fn rewrite_alias(edits: &mut Edits, level: &Level, closing: usize) {
    if !edits.has_words(closing + 1, "as") {
        return;
    }
    let before = edits.get_token(level.opening.wrapping_sub(1)).clone();
    match (before, edits.get_token(closing + 2).clone()) {
        (_, alias @ Token::Word(_)) if level.follows(edits, "using") => {
            edits.insert_before(closing, [Token::Comma, make_quoted(USING_ALIAS), Token::Period, alias]);
            edits.remove(closing + 1, 2);
        }
        (Token::Word(function), Token::LParen) => {
            let name = function.value.to_lowercase();
            if name.contains("_record") && returns_rows(&name) {
                edits.insert_before(closing + 2, [Token::Word(function)]);
            }
        }
        _ => {}
    }
}

fn mark_exclusion(edits: &mut Edits, level: &Level, at: usize) {
    let Some(frame) = level.frame else { return };
    if !matches!(edits.get_keyword(at - 1), Keyword::ROW | Keyword::PRECEDING | Keyword::FOLLOWING) {
        return;
    }
    if edits.has_words(at, "exclude no others") {
        return edits.remove(at, 3);
    }
    let names = [Exclusion::CurrentRow, Exclusion::Group, Exclusion::Ties].map(Exclusion::get_name);
    let Some(name) = names.into_iter().find(|name| edits.has_words(at, name)) else { return };
    edits.remove(at, name.split(' ').count());
    let marker = [make_quoted(name), Token::LParen, Token::RParen];
    let first_clause = level.first_keys.unwrap_or(frame);
    if edits.has_words(first_clause, "partition") {
        edits.insert_before(first_clause + 2, marker.into_iter().chain([Token::Comma]));
    } else {
        edits.insert_before(first_clause, ["PARTITION", "BY"].map(Token::make_keyword).into_iter().chain(marker));
    }
}

/// The parser takes a frame's offset that begins with a string for an interval. In brackets it is any expression.
fn enclose_offset(edits: &mut Edits, at: usize) {
    use Keyword::{AND, BETWEEN, FOLLOWING, GROUPS, PRECEDING, RANGE, ROWS};
    let begins_offset = matches!(edits.get_keyword(at - 1), ROWS | RANGE | GROUPS | BETWEEN | AND);
    let has_no_unit =
        *edits.get_token(at + 1) == Token::DoubleColon || matches!(edits.get_keyword(at + 1), PRECEDING | FOLLOWING);
    if begins_offset && has_no_unit {
        edits.replace(at, [Token::LParen, edits.get_token(at).clone(), Token::RParen]);
    }
}

/// As a value, `((SELECT 1) UNION ..)` would be read as a sub-query in two brackets. It gets a `SELECT * FROM`.
fn begin_with_select(edits: &mut Edits, level: &Level, outer: Option<&Level>) {
    use Keyword::{ALL, AS, DISTINCT, EXCEPT, EXISTS, FROM, INTERSECT, JOIN, LATERAL, MATERIALIZED, UNION};
    let expects_query = level.opening == 0
        || matches!(
            edits.get_keyword(level.opening - 1),
            ALL | AS | DISTINCT | EXCEPT | EXISTS | FROM | INTERSECT | JOIN | LATERAL | MATERIALIZED | UNION
        );
    let is_after_quantifier = level.follows(edits, "all") && !edits.is_name(level.opening.wrapping_sub(2));
    let is_after_distinct = ["select distinct", "select all", "distinct from"]
        .iter()
        .any(|words| edits.has_words(level.opening.wrapping_sub(2), words))
        || level.follows(edits, "distinct") && *edits.get_token(level.opening.wrapping_sub(2)) == Token::LParen;
    let is_argument = level.follows(edits, "from")
        && outer.is_some_and(|call| {
            ["extract", "overlay", "substring", "trim"].iter().any(|name| call.follows(edits, name))
        });
    if *edits.get_token(level.opening + 1) == Token::LParen
        && (!expects_query || is_after_quantifier || is_after_distinct || is_argument)
    {
        edits.replace(
            level.opening + 1,
            [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM"), Token::LParen],
        );
    }
}
