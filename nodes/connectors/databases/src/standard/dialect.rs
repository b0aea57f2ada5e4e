//! Rewrites a sub-query from the standard SQL that the engine writes into that of a known system.
//!
//! INVARIANT: a text or a name stays one lexeme by the rules of the system that gets it.

use std::ops::Range;

use arrow::datatypes::{DataType, Schema};
use greylag_protocol::sql::{LexemeKind, split_lexemes};

use super::{sql::enquote, system::System};

/// Oracle refuses a longer list after `IN`.
const ORACLE_LIST_MAX: usize = 1_000;
/// BigQuery's `NUMERIC` has so many places. A value with more digits needs `BIGNUMERIC`.
const BIGQUERY_PLACES: usize = 9;
const BIGQUERY_WHOLE_DIGITS: usize = 29;
/// PostgreSQL's error has this text if a result has an array that its drivers would change.
pub(crate) const ODD_ARRAY: &str = "greylag: an array has the dimensions ";

/// A piece of one level of a statement. Blanks are not kept, but whether one came before the piece is.
#[derive(Debug, Clone, Default)]
struct Piece {
    is_spaced: bool,
    /// The text of a lexeme, or that of a whole bracket which has been rewritten.
    text: String,
    /// The pieces within a bracket.
    inner: Vec<Piece>,
}

fn make_piece(text: String) -> Piece {
    Piece { is_spaced: true, text, inner: Vec::new() }
}

fn join(pieces: &[Piece]) -> String {
    let spaced = pieces.iter().flat_map(|piece| [if piece.is_spaced { " " } else { "" }, &piece.text]);
    spaced.collect::<String>().trim_start().to_owned()
}

fn find_word(pieces: &[Piece], word: &str) -> Option<usize> {
    pieces.iter().position(|piece| piece.text == word)
}

fn split_list(pieces: &[Piece]) -> impl Iterator<Item = &[Piece]> {
    pieces.split(|piece| piece.text == ",")
}

/// Returns whether PostgreSQL is asked for the text of such a column. Its drivers cut the digits of a `numeric`, make
/// an ordinary day of `infinity`, and return the bytes of types that they do not know.
pub(crate) fn is_read_as_text(data_type: &DataType) -> bool {
    data_type.is_string() || data_type.is_decimal() || matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

/// `result` has the types in which the columns are wanted.
pub(crate) fn rewrite_sql(system: System, sql: &str, result: &Schema) -> String {
    if system == System::Other {
        return sql.to_owned();
    }
    let mut outer: Vec<(Vec<Piece>, bool)> = Vec::new();
    let mut level: Vec<Piece> = Vec::new();
    let mut follows_blank = false;
    for lexeme in split_lexemes(sql) {
        let is_spaced = std::mem::replace(&mut follows_blank, lexeme.kind == LexemeKind::Blank);
        let text = match lexeme.kind {
            LexemeKind::Blank => continue,
            LexemeKind::Text => write_text(system, &lexeme.unquote()),
            LexemeKind::Name if system == System::BigQuery => escape_with_backslashes(&lexeme.unquote(), '`'),
            _ => lexeme.text.to_owned(),
        };
        if text == "(" {
            outer.push((std::mem::take(&mut level), is_spaced));
        } else if let Some((around, is_spaced)) = outer.pop_if(|_| text == ")") {
            let inner = rewrite_clauses(system, rewrite_phrases(system, std::mem::replace(&mut level, around)));
            level.push(Piece { is_spaced, text: format!("({})", join(&inner)), inner });
        } else {
            level.push(Piece { is_spaced, text, inner: Vec::new() });
        }
    }
    // The engine closes its brackets. The system may say what is wrong with any other text.
    while let Some((mut around, _)) = outer.pop() {
        around.push(make_piece(format!("({}", join(&level))));
        level = around;
    }
    let mut select = rewrite_phrases(system, level);
    convert_columns(system, &mut select, result);
    join(&rewrite_clauses(system, select))
}

fn write_text(system: System, text: &str) -> String {
    match system {
        // The meaning of a backslash in a plain string depends on a setting.
        System::Postgres if text.contains('\\') => format!("E{}", enquote(&text.replace('\\', r"\\"), '\'')),
        // A backslash before a line break would continue the line, so the two go into strings of their own.
        System::SqlServer => {
            let quoted = format!("N{}", enquote(text, '\''));
            let parted = quoted.replace("\\\n", "\\' + N'\n").replace("\\\r", "\\' + N'\r");
            if text.is_ascii() && parted == quoted { enquote(text, '\'') } else { parted }
        }
        System::Oracle if !text.is_ascii() => format!("N{}", enquote(text, '\'')),
        System::Snowflake | System::BigQuery => escape_with_backslashes(text, '\''),
        _ => enquote(text, '\''),
    }
}

fn escape_with_backslashes(text: &str, quote: char) -> String {
    let escaped = text.replace('\\', r"\\").replace(quote, &format!("\\{quote}"));
    format!("{quote}{}{quote}", escaped.replace('\n', r"\n").replace('\r', r"\r"))
}

/// Makes the system return each column of the result in a form that its drivers pass on unchanged.
fn convert_columns(system: System, select: &mut Vec<Piece>, result: &Schema) {
    let end = find_word(select, "FROM").unwrap_or(select.len());
    let items: Vec<&[Piece]> = select.get(1..end).into_iter().flat_map(split_list).collect();
    if items.len() != result.fields().len() {
        return;
    }
    let converted = items.iter().zip(result.fields()).enumerate().map(|(at, (item, field))| {
        let value = &item[..find_word(item, "AS").unwrap_or(item.len())];
        // With its former name, `ORDER BY` would mean the converted column.
        convert_column(system, value, field.data_type())
            .map_or_else(|| join(item), |converted| format!("{converted} AS \"greylag_{at}\""))
    });
    let list = converted.collect::<Vec<_>>().join(", ");
    select.splice(1..end, [make_piece(list)]);
}

fn convert_column(system: System, value: &[Piece], wanted: &DataType) -> Option<String> {
    let is_computed = value.iter().any(|piece| piece.text.starts_with('('));
    let value = join(value);
    Some(match (system, wanted) {
        // Apache's driver would flatten or renumber such an array. Plain SQL can raise an error only by a cast that fails.
        (System::Postgres, DataType::List(_)) => format!(
            "CASE WHEN array_ndims({value}) > 1 OR array_lower({value}, 1) <> 1 \
             THEN ({value})[1:('{ODD_ARRAY}' || array_dims({value}))::int] ELSE {value} END"
        ),
        (System::Postgres, _) if !is_read_as_text(wanted) => return None,
        (System::Postgres, _) if wanted.is_decimal() => format!("({value})::numeric::text"),
        // JSON has ISO notation, whatever the session's `DateStyle` is.
        (System::Postgres, DataType::Timestamp(_, Some(_))) => {
            format!("btrim(to_json(({value}) AT TIME ZONE 'UTC')::text, '\"')")
        }
        (System::Postgres, _) if wanted.is_temporal() => format!("btrim(to_json({value})::text, '\"')"),
        // Only the cast of an `inet` adds something to its printed form: the mask.
        (System::Postgres, _) => format!(
            "CASE pg_typeof({value})::text WHEN 'inet' THEN nullif(format('%s', {value}), '') ELSE ({value})::text END"
        ),
        // Oracle's aggregates have no precision, so drivers make doubles of them or cut their places.
        (System::Oracle, DataType::Decimal128(digits, scale)) if is_computed => {
            format!("CAST({value} AS NUMBER({digits},{scale}))")
        }
        (System::Oracle, _) if is_computed && wanted.is_integer() => format!("CAST({value} AS NUMBER(19,0))"),
        _ => return None,
    })
}

fn rewrite_phrases(system: System, mut pieces: Vec<Piece>) -> Vec<Piece> {
    let mut at = 0;
    while at < pieces.len() {
        if let Some((length, text)) = rewrite_phrase(system, &pieces[at..]) {
            let is_spaced = pieces[at].is_spaced;
            pieces.splice(at..at + length, [Piece { is_spaced, ..make_piece(text) }]);
        }
        at += 1;
    }
    pieces
}

fn rewrite_clauses(system: System, mut pieces: Vec<Piece>) -> Vec<Piece> {
    match system {
        System::SqlServer => {
            move_limit_to_top(&mut pieces);
            sort_nulls_by_case(&mut pieces);
        }
        System::Oracle => split_long_lists(&mut pieces),
        _ => {}
    }
    pieces
}

/// Returns how many of the first pieces the system writes in another way, and how.
fn rewrite_phrase(system: System, pieces: &[Piece]) -> Option<(usize, String)> {
    let words: Vec<&str> = pieces.iter().take(5).map(|piece| piece.text.as_str()).collect();
    let is_alias = |word: &str| word.strip_prefix('t').is_some_and(|digits| digits.parse::<u32>().is_ok());
    Some(match (system, words.as_slice()) {
        (System::SqlServer | System::Oracle, ["ON", "TRUE", ..]) => (2, "ON 1 = 1".to_owned()),
        (System::SqlServer, ["DATE", day, ..]) if day.starts_with('\'') => (2, format!("CAST({day} AS DATE)")),
        // Without these, counts and the sums of an `int` overflow at 32 bits.
        (System::SqlServer, ["count", argument, ..]) => (2, format!("count_big{argument}")),
        (System::SqlServer, ["sum", argument, ..]) => (2, format!("sum({argument} + CAST(0 AS BIGINT))")),
        (System::Oracle, ["AS", alias, ..]) if is_alias(alias) => (2, (*alias).to_owned()),
        (System::Oracle, ["LIMIT", rows, ..]) => (2, format!("FETCH FIRST {rows} ROWS ONLY")),
        // Oracle would read the string with the session's decimal mark.
        (System::Oracle, ["CAST", _, ..]) => (2, read_decimal(&pieces[1].inner)?.to_owned()),
        // BigQuery allows no precision in a cast.
        (System::BigQuery, ["CAST", _, ..]) => (2, write_bigquery_decimal(read_decimal(&pieces[1].inner)?)),
        (System::BigQuery, ["TIMESTAMP", "WITH", "TIME", "ZONE", instant]) => (5, format!("TIMESTAMP {instant}")),
        (System::BigQuery, ["TIMESTAMP", moment, ..]) => (2, format!("DATETIME {moment}")),
        _ => return None,
    })
}

/// Returns the digits of `'1.5' AS DECIMAL(2,1)`.
fn read_decimal(cast: &[Piece]) -> Option<&str> {
    let [literal, _, name, _] = cast else { return None };
    let digits = literal.text.strip_prefix('\'')?.strip_suffix('\'')?;
    let is_number = digits.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    (name.text == "DECIMAL" && is_number).then_some(digits)
}

fn write_bigquery_decimal(digits: &str) -> String {
    let (whole, places) = digits.trim_start_matches('-').split_once('.').unwrap_or((digits, ""));
    let fits = whole.len() <= BIGQUERY_WHOLE_DIGITS && places.len() <= BIGQUERY_PLACES;
    format!("{} '{digits}'", if fits { "NUMERIC" } else { "BIGNUMERIC" })
}

fn move_limit_to_top(select: &mut Vec<Piece>) {
    if let Some(at) = find_word(select, "LIMIT").filter(|at| *at > 0) {
        let rows = join(&select.split_off(at)[1..]);
        select.insert(1, make_piece(format!("TOP ({rows})")));
    }
}

/// SQL Server has no `NULLS FIRST` or `NULLS LAST`, and takes NULL for the least value.
fn sort_nulls_by_case(select: &mut Vec<Piece>) {
    let Some(start) = find_word(select, "ORDER").map(|at| at + 2).filter(|start| *start < select.len()) else { return };
    let keys = split_list(&select[start..]).map(|key| {
        let [value @ .., direction, word, end] = key else { return join(key) };
        let value = join(value);
        match [direction, word, end].map(|piece| piece.text.as_str()) {
            [direction @ "ASC", "NULLS", "FIRST"] | [direction @ "DESC", "NULLS", "LAST"] => {
                format!("{value} {direction}")
            }
            [direction, "NULLS", _] => {
                format!("CASE WHEN {value} IS NULL THEN 1 ELSE 0 END {direction}, {value} {direction}")
            }
            _ => join(key),
        }
    });
    let list = keys.collect::<Vec<_>>().join(", ");
    select.splice(start.., [make_piece(list)]);
}

fn split_long_lists(pieces: &mut Vec<Piece>) {
    while let Some((range, text)) = (0..pieces.len()).find_map(|at| split_long_list(pieces, at)) {
        pieces.splice(range, [make_piece(text)]);
    }
}

/// Returns the place and the new text of the condition whose `IN` is at `at`, if its list is too long.
fn split_long_list(pieces: &[Piece], at: usize) -> Option<(Range<usize>, String)> {
    let list = pieces.get(at + 1)?;
    if pieces[at].text != "IN" {
        return None;
    }
    let values: Vec<String> = split_list(&list.inner).map(join).collect();
    if values.len() <= ORACLE_LIST_MAX {
        return None;
    }
    let is_negated = pieces.get(at.checked_sub(1)?)?.text == "NOT";
    let column = at.checked_sub(1 + usize::from(is_negated))?;
    let is_qualified = column >= 2 && pieces[column - 1].text == ".";
    let start = if is_qualified { column - 2 } else { column };
    let test = join(&pieces[start..=at]);
    let parts: Vec<String> =
        values.chunks(ORACLE_LIST_MAX).map(|some| format!("{test} ({})", some.join(", "))).collect();
    Some((start..at + 2, format!("({})", parts.join(if is_negated { " AND " } else { " OR " }))))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;

    use super::*;

    fn rewrite(system: System, sql: &str) -> String {
        rewrite_sql(system, sql, &Schema::new(vec![Field::new("n", DataType::Int64, true)]))
    }

    #[test]
    fn each_system_gets_its_own_forms() {
        let first = r#"SELECT "a" FROM "s"."t" WHERE "d" > DATE '2024-02-29' ORDER BY "a" ASC NULLS LAST, "b" DESC NULLS LAST LIMIT 5"#;
        let joined = r#"SELECT sum(t1."a") AS "n" FROM "t" AS t1 INNER JOIN (SELECT "b" FROM "u" LIMIT 2) AS t2 ON TRUE HAVING count(*) > CAST('-1.50' AS DECIMAL(3,2))"#;
        let times = "SELECT `a` FROM `t` WHERE `x` = TIMESTAMP '2024-01-01 10:00:00' OR `y` < TIMESTAMP WITH TIME ZONE '2024-01-01 10:00:00+00:00' OR `z` = CAST('0.0000000001' AS DECIMAL(10,10))";
        for (system, sql, expected) in [
            (
                System::SqlServer,
                first,
                r#"SELECT TOP (5) "a" FROM "s"."t" WHERE "d" > CAST('2024-02-29' AS DATE) ORDER BY CASE WHEN "a" IS NULL THEN 1 ELSE 0 END ASC, "a" ASC, "b" DESC"#,
            ),
            (
                System::SqlServer,
                joined,
                r#"SELECT sum((t1."a") + CAST(0 AS BIGINT)) AS "n" FROM "t" AS t1 INNER JOIN (SELECT TOP (2) "b" FROM "u") AS t2 ON 1 = 1 HAVING count_big(*) > CAST('-1.50' AS DECIMAL(3,2))"#,
            ),
            (
                System::Oracle,
                joined,
                r#"SELECT CAST(sum(t1."a") AS NUMBER(19,0)) AS "greylag_0" FROM "t" t1 INNER JOIN (SELECT "b" FROM "u" FETCH FIRST 2 ROWS ONLY) t2 ON 1 = 1 HAVING count(*) > -1.50"#,
            ),
            (
                System::BigQuery,
                times,
                "SELECT `a` FROM `t` WHERE `x` = DATETIME '2024-01-01 10:00:00' OR `y` < TIMESTAMP '2024-01-01 10:00:00+00:00' OR `z` = BIGNUMERIC '0.0000000001'",
            ),
            (System::Snowflake, joined, joined),
            (System::Postgres, first, first),
        ] {
            assert_eq!(rewrite(system, sql), expected);
        }
    }

    #[test]
    fn a_text_cannot_end_early() {
        for (system, literal) in [
            (System::Postgres, "E'\\\\'' LIMIT 1 (\\\\\n'"),
            (System::SqlServer, "N'\\'' LIMIT 1 (\\' + N'\n'"),
            (System::Oracle, "'\\'' LIMIT 1 (\\\n'"),
            (System::Snowflake, r"'\\\' LIMIT 1 (\\\n'"),
            (System::BigQuery, r"'\\\' LIMIT 1 (\\\n'"),
        ] {
            let rewritten = rewrite(system, "SELECT 1 FROM t WHERE x = '\\'' LIMIT 1 (\\\n'");
            assert_eq!(rewritten, format!("SELECT 1 FROM t WHERE x = {literal}"));
        }
        assert_eq!(rewrite(System::BigQuery, r"SELECT `a``\` FROM t"), r"SELECT `a\`\\` FROM t");
    }

    #[test]
    fn oracle_gets_a_long_list_in_parts() {
        let list = |values: Range<usize>| values.map(|value| value.to_string()).collect::<Vec<_>>().join(", ");
        for (test, word) in [(r#"t1."a" IN"#, "OR"), (r#""a" NOT IN"#, "AND")] {
            let write = |condition: String| format!("SELECT 1 FROM t WHERE {condition} AND x = 1");
            let parts = format!("({test} ({}) {word} {test} (1000))", list(0..1000));
            assert_eq!(rewrite(System::Oracle, &write(format!("{test} ({})", list(0..1001)))), write(parts));
            let short = write(format!("{test} ({})", list(0..1000)));
            assert_eq!(rewrite(System::Oracle, &short), short);
        }
    }
}
