//! Parses `INSERT`, `UPDATE`, `DELETE` and `MERGE`, each from its second word on.

use super::{
    pieces::{read_clause, read_list, read_piece, read_values},
    statement::{Assignment, Form, MergeAction, MergeClause, Name, Pairing, RowChange},
};
use crate::{
    error::{MeshError, Result},
    sql::{
        tokens::Token,
        words::{Words, report_unsupported},
    },
};

/// Keywords that end a list of tables. Those of a query are among them, so that it cannot continue the generated one.
const AFTER_TABLES: [&str; 11] =
    ["where", "returning", "union", "except", "intersect", "group", "having", "window", "order", "limit", "offset"];
/// Most clauses of one `MERGE`. Each reads the source again.
const CLAUSES_MAX: usize = 16;

pub(super) fn read_insert(words: &mut Words<'_>) -> Result<RowChange> {
    words.expect_keyword("into")?;
    let table = words.read_parts()?;
    if words.take_keyword("as") {
        words.read_name("an alias")?;
    }
    let columns = read_inserted_columns(words)?;
    let form = if words.take_keywords(&["default", "values"]) {
        Form::InsertValues { columns, rows: vec![Vec::new()] }
    } else if let Some(rows) = take_rows(words) {
        Form::InsertValues { columns, rows }
    } else {
        Form::InsertQuery { columns, query: read_inserted_query(words)? }
    };
    Ok(RowChange { table, alias: None, form })
}

pub(super) fn read_update(words: &mut Words<'_>) -> Result<RowChange> {
    let (table, alias) = read_target(words, &["set"])?;
    words.expect_keyword("set")?;
    let assignments = read_assignments(words, &[",", "from", "where", "returning"])?;
    let from = read_clause(words, "from", &AFTER_TABLES)?;
    let condition = read_clause(words, "where", &["returning"])?;
    Ok(RowChange { table, alias, form: Form::Update { assignments, from, condition } })
}

pub(super) fn read_delete(words: &mut Words<'_>) -> Result<RowChange> {
    words.expect_keyword("from")?;
    let (table, alias) = read_target(words, &["using", "where", "returning"])?;
    let using = read_clause(words, "using", &AFTER_TABLES)?;
    let condition = read_clause(words, "where", &["returning"])?;
    Ok(RowChange { table, alias, form: Form::Delete { using, condition } })
}

pub(super) fn read_merge(words: &mut Words<'_>) -> Result<RowChange> {
    words.expect_keyword("into")?;
    let (table, alias) = read_target(words, &["using"])?;
    words.expect_keyword("using")?;
    // A source that is a join has an `ON` of its own. The last one is that of the statement.
    let ends: Vec<&str> = AFTER_TABLES.into_iter().chain(["on", "when"]).collect();
    let mut source = read_piece(words, &ends, "a table or a query")?;
    words.expect_keyword("on")?;
    let mut condition = read_piece(words, &ends, "a condition")?;
    while words.take_keyword("on") {
        source = format!("{source} ON {condition}");
        condition = read_piece(words, &ends, "a condition")?;
    }
    let mut clauses = Vec::new();
    while words.take_keyword("when") {
        clauses.push(read_merge_clause(words)?);
    }
    if clauses.iter().all(|clause| clause.action == MergeAction::Nothing) {
        return Err(words.report_expected("WHEN [NOT] MATCHED THEN with UPDATE, DELETE or INSERT"));
    }
    if clauses.len() > CLAUSES_MAX {
        return Err(report_unsupported(format_args!("a MERGE with more than {CLAUSES_MAX} clauses")));
    }
    Ok(RowChange { table, alias, form: Form::Merge { source, condition, clauses } })
}

fn read_merge_clause(words: &mut Words<'_>) -> Result<MergeClause> {
    let is_matched = !words.take_keyword("not");
    words.expect_keyword("matched")?;
    let pairing = if is_matched {
        Pairing::Matched
    } else if words.take_keywords(&["by", "source"]) {
        Pairing::OnlyInTarget
    } else {
        words.take_keywords(&["by", "target"]);
        Pairing::OnlyInSource
    };
    let condition = read_clause(words, "and", &["then"])?;
    words.expect_keyword("then")?;
    let has_target = pairing != Pairing::OnlyInSource;
    let action = if words.take_keywords(&["do", "nothing"]) {
        MergeAction::Nothing
    } else if has_target && words.take_keywords(&["update", "set"]) {
        MergeAction::Update(read_assignments(words, &[",", "when", "returning"])?)
    } else if has_target && words.take_keyword("delete") {
        MergeAction::Delete
    } else if !has_target && words.take_keyword("insert") {
        let columns = read_inserted_columns(words)?;
        let has_values = !words.take_keywords(&["default", "values"]);
        let values =
            if has_values { words.expect_keyword("values").and_then(|()| read_values(words))? } else { Vec::new() };
        MergeAction::Insert { columns, values }
    } else {
        return Err(words.report_expected(if has_target {
            "UPDATE SET, DELETE or DO NOTHING"
        } else {
            "INSERT or DO NOTHING"
        }));
    };
    Ok(MergeClause { pairing, condition, action })
}

/// Reads `[ONLY] name [[AS] alias]`, which one of the keywords may follow.
fn read_target(words: &mut Words<'_>, following: &[&str]) -> Result<(Name, Option<String>)> {
    words.take_keyword("only");
    let table = words.read_parts()?;
    let is_alias = |token: &Token| token.name().is_some() && !following.iter().any(|keyword| token.is(keyword));
    let has_alias = words.take_keyword("as") || words.peek().is_some_and(is_alias);
    Ok((table, has_alias.then(|| words.read_name("an alias")).transpose()?))
}

/// Reads `column = value` and `(columns) = (values)`, with commas between them.
fn read_assignments(words: &mut Words<'_>, ends: &[&str]) -> Result<Vec<Assignment>> {
    let groups = read_list(words, |words| {
        if words.peek() != Some(&Token::Symbol('(')) {
            let column = words.read_name("the name of a column")?;
            words.expect_symbol('=')?;
            return Ok(vec![(column, read_piece(words, ends, "a value")?)]);
        }
        let columns = words.read_columns()?;
        words.expect_symbol('=')?;
        words.take_keyword("row");
        if begins_query(words) {
            return Err(report_unsupported("assigning a sub-query to a list of columns"));
        }
        let values = read_values(words)?;
        if values.len() != columns.len() {
            return Err(MeshError::syntax("the numbers of columns and values of an assignment differ"));
        }
        Ok(columns.into_iter().zip(values).collect())
    });
    Ok(groups?.concat())
}

fn read_inserted_columns(words: &mut Words<'_>) -> Result<Vec<String>> {
    let has_columns = words.peek() == Some(&Token::Symbol('(')) && !begins_query(words);
    if has_columns { words.read_columns() } else { Ok(Vec::new()) }
}

/// Returns whether a query in brackets comes next.
fn begins_query(words: &Words<'_>) -> bool {
    let first = words.clone().map(|(token, ..)| token).find(|token| *token != Token::Symbol('('));
    first.is_some_and(|first| ["select", "with", "values", "table"].iter().any(|keyword| first.is(keyword)))
}

/// Moves behind `VALUES (..), ...` if that is the whole query.
fn take_rows(words: &mut Words<'_>) -> Option<Vec<Vec<String>>> {
    let mut ahead = words.clone();
    let rows = ahead.take_keyword("values").then(|| read_list(&mut ahead, read_values))?.ok()?;
    let is_whole = ahead.is_at_end() || ahead.peek().is_some_and(|next| next.is("returning") || next.is("on"));
    is_whole.then(|| {
        *words = ahead;
        rows
    })
}

fn read_inserted_query(words: &mut Words<'_>) -> Result<String> {
    let mut query = read_piece(words, &["returning", "on"], "VALUES or a query")?;
    // Any `ON` but that of `ON CONFLICT` belongs to the query.
    while !words.clone().take_keywords(&["on", "conflict"]) && words.take_keyword("on") {
        query = format!("{query} ON {}", read_piece(words, &["returning", "on"], "a condition")?);
    }
    Ok(query)
}
