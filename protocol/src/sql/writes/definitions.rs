//! Parses the statements about whole tables, views and schemas, each from its second word on.

use super::{
    change_query::write_digits,
    pieces::{read_list, read_piece, split_data_clause},
    statement::{Alteration, ColumnDeclaration, Creation, Existing, WriteStatement},
};
use crate::{
    decimal::UNCONSTRAINED,
    error::{MeshError, Result},
    messages::table_step::ExportFormat,
    sql::{
        copy::{CopyFormat, read_copy_source, write_copied_query},
        tokens::{Token, Tokens},
        views::rename_columns,
        words::{Words, report_unsupported},
    },
    state::{ColumnRules, Reader, RelationKind},
};

/// Keywords that begin a constraint which no table can keep.
const CONSTRAINTS: [&str; 10] =
    ["primary", "unique", "check", "references", "foreign", "constraint", "exclude", "generated", "collate", "like"];
/// Longest path of an exported file.
const PATH_BYTES_MAX: usize = 512;

pub(super) fn read_create(words: &mut Words<'_>) -> Result<WriteStatement> {
    let replaces = words.take_keywords(&["or", "replace"]);
    if words.take_keyword("schema") {
        let if_missing = words.take_keywords(&["if", "not", "exists"]);
        return Ok(WriteStatement::CreateSchema { name: words.read_parts()?, if_missing });
    }
    // PostgreSQL ignores the first two. The third only asks for less durability than every table has.
    let _ = words.take_keyword("local") || words.take_keyword("global") || words.take_keyword("unlogged");
    let is_temporary = words.take_keyword("temp") || words.take_keyword("temporary");
    let kind = read_kind(words)?;
    let existing = match (replaces, words.take_keywords(&["if", "not", "exists"])) {
        (true, true) => return Err(MeshError::syntax("use either OR REPLACE or IF NOT EXISTS")),
        (true, false) => Existing::Replace,
        (false, true) => Existing::Keep,
        (false, false) => Existing::Refuse,
    };
    let name = words.read_parts()?;
    let mut creation = Creation {
        name,
        kind,
        is_temporary,
        existing,
        columns: Vec::new(),
        query: None,
        has_rows: false,
        partition_by: Vec::new(),
    };
    let mut ahead = words.clone();
    let renamed = ahead.read_columns().unwrap_or_default();
    if !renamed.is_empty() {
        *words = ahead;
    } else if kind == RelationKind::Table && words.take_symbol('(') {
        creation.columns = read_list(words, read_column)?;
        words.expect_symbol(')')?;
    }
    if kind != RelationKind::View && words.take_keywords(&["partition", "by"]) {
        words.take_keyword("list");
        creation.partition_by = words.read_columns()?;
    }
    if words.take_keywords(&["on", "commit"]) && !words.take_keywords(&["preserve", "rows"]) {
        return Err(report_unsupported("ON COMMIT other than PRESERVE ROWS"));
    }
    if creation.columns.is_empty() {
        words.expect_keyword("as")?;
        let text = read_piece(words, &[], "a query")?;
        let (query, has_rows) = split_data_clause(&text);
        if !has_rows && kind != RelationKind::Table {
            return Err(report_unsupported("a view WITH NO DATA"));
        }
        creation.query = Some(rename_columns(query, "renamed", &renamed));
        creation.has_rows = has_rows;
    }
    Ok(WriteStatement::Create(creation))
}

pub(super) fn read_drop(words: &mut Words<'_>) -> Result<WriteStatement> {
    let kind = (!words.take_keyword("schema")).then(|| read_kind(words)).transpose()?;
    let if_exists = words.take_keywords(&["if", "exists"]);
    let Some(kind) = kind else {
        let name = words.read_parts()?;
        return Ok(WriteStatement::DropSchema { name, if_exists, cascades: read_cascade(words) });
    };
    let names = read_list(words, Words::read_parts)?;
    Ok(WriteStatement::Drop { kind, names, if_exists, cascades: read_cascade(words) })
}

pub(super) fn read_alter(words: &mut Words<'_>) -> Result<WriteStatement> {
    let kind = read_kind(words)?;
    let if_exists = words.take_keywords(&["if", "exists"]);
    words.take_keyword("only");
    let name = words.read_parts()?;
    if words.take_keywords(&["rename", "to"]) {
        let [to] = <[String; 1]>::try_from(words.read_parts()?)
            .map_err(|_| MeshError::syntax("the new name takes no schema"))?;
        return Ok(WriteStatement::Rename { kind, name, if_exists, to });
    }
    if kind != RelationKind::Table {
        return Err(words.report_expected("RENAME TO"));
    }
    Ok(WriteStatement::Alter { name, if_exists, alterations: read_list(words, read_alteration)? })
}

pub(super) fn read_truncate(words: &mut Words<'_>) -> Result<WriteStatement> {
    words.take_keyword("table");
    words.take_keyword("only");
    let names = read_list(words, Words::read_parts)?;
    // No table has a foreign key, so there is nothing to cascade to.
    read_cascade(words);
    Ok(WriteStatement::Truncate(names))
}

pub(super) fn read_refresh(words: &mut Words<'_>) -> Result<WriteStatement> {
    words.expect_keyword("materialized")?;
    words.expect_keyword("view")?;
    words.take_keyword("concurrently");
    let name = words.read_parts()?;
    words.take_keywords(&["with", "data"]);
    Ok(WriteStatement::Refresh(name))
}

/// Reads `SELECT ON [TABLE] names TO readers`, or the same with `FROM`.
pub(super) fn read_sharing(words: &mut Words<'_>, is_revoked: bool) -> Result<WriteStatement> {
    if !words.take_keywords(&["select", "on"]) {
        return Err(MeshError::unsupported(
            "only SELECT ON a table can be granted or revoked; policies decide the rest",
        ));
    }
    words.take_keyword("table");
    let names = read_list(words, Words::read_parts)?;
    words.expect_keyword(if is_revoked { "from" } else { "to" })?;
    let readers = read_list(words, |words| {
        if words.take_keyword("public") {
            Ok(Reader::Everybody)
        } else if words.take_keyword("group") {
            words.read_name("the name of a group").map(Reader::Group)
        } else if words.take_keyword("user") {
            words.read_name("the id of a principal").map(Reader::User)
        } else {
            words.take_keyword("role");
            words.read_name("the name of a role").map(Reader::Role)
        }
    });
    Ok(WriteStatement::Share { names, readers: readers?, is_revoked })
}

/// Reads `table | (query) TO 'source/path' [options]`.
pub(super) fn read_export(words: &mut Words<'_>) -> Result<WriteStatement> {
    let copied = write_copied_query(read_copy_source(words)?);
    let mut inner = Words::new(&copied);
    let query = read_piece(&mut inner, &[], "a query")?;
    if inner.peek().is_some() {
        return Err(inner.report_expected("TO"));
    }
    let place = words.read_text("a path")?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '=');
    let is_step = |step: &str| !step.is_empty() && !step.starts_with('.') && step.chars().all(is_plain);
    let split = place.split_once('/').filter(|_| place.len() <= PATH_BYTES_MAX && place.split('/').all(is_step));
    let Some((source, path)) = split else {
        return Err(MeshError::syntax(format!(
            "COPY writes to `source/path`, where the path has letters, digits and `_-.=/`, and at most {PATH_BYTES_MAX} bytes"
        )));
    };
    let mut options = Vec::new();
    while words.peek().is_some_and(|token| *token != Token::Symbol(';')) {
        options.extend(words.next().map(|(token, ..)| token));
    }
    let format = read_export_format(path, options)?;
    Ok(WriteStatement::Export { query, source: source.to_owned(), path: path.to_owned(), format })
}

/// Without an option, the end of the path tells the format.
fn read_export_format(path: &str, mut options: Vec<Token>) -> Result<ExportFormat> {
    options.retain(|token| !matches!(token, Token::Symbol(_)) && !token.is("with"));
    let is_parquet = |token: &Token| token.is("parquet") || *token == Token::Text("parquet".to_owned());
    match &options[..] {
        [] if path.ends_with(".parquet") => return Ok(ExportFormat::Parquet),
        [format, name] if format.is("format") && is_parquet(name) => return Ok(ExportFormat::Parquet),
        _ if path.ends_with(".csv") => options.insert(0, Token::Word("csv".to_owned())),
        _ => {}
    }
    match CopyFormat::parse_options(&options)? {
        CopyFormat::Csv { delimiter, null, header, quote, guards_formulas: false } => {
            Ok(ExportFormat::Csv { delimiter, null, header, quote })
        }
        _ => Err(MeshError::unsupported("COPY to a file needs (FORMAT parquet) or (FORMAT csv)")),
    }
}

fn read_kind(words: &mut Words<'_>) -> Result<RelationKind> {
    if words.take_keyword("table") {
        Ok(RelationKind::Table)
    } else if words.take_keyword("view") {
        Ok(RelationKind::View)
    } else if words.take_keywords(&["materialized", "view"]) {
        Ok(RelationKind::MaterializedView)
    } else {
        Err(words.report_expected("TABLE, VIEW or MATERIALIZED VIEW"))
    }
}

fn read_cascade(words: &mut Words<'_>) -> bool {
    !words.take_keyword("restrict") && words.take_keyword("cascade")
}

fn read_alteration(words: &mut Words<'_>) -> Result<Alteration> {
    if words.take_keyword("add") {
        words.take_keyword("column");
        let if_missing = words.take_keywords(&["if", "not", "exists"]);
        Ok(Alteration::AddColumn { column: read_column(words)?, if_missing })
    } else if words.take_keyword("drop") {
        words.take_keyword("column");
        let if_exists = words.take_keywords(&["if", "exists"]);
        let name = words.read_name("the name of a column")?;
        read_cascade(words);
        Ok(Alteration::DropColumn { name, if_exists })
    } else if words.take_keyword("rename") {
        words.take_keyword("column");
        let from = words.read_name("the name of a column")?;
        words.expect_keyword("to")?;
        Ok(Alteration::RenameColumn { from, to: words.read_name("the new name")? })
    } else {
        Err(report_unsupported("ALTER TABLE other than RENAME, ADD COLUMN and DROP COLUMN"))
    }
}

/// Reads `name type [NOT NULL | NULL | DEFAULT expression]...`.
fn read_column(words: &mut Words<'_>) -> Result<ColumnDeclaration> {
    refuse_constraint(words)?;
    let name = words.read_name("the name of a column")?;
    let ends: Vec<&str> = CONSTRAINTS.into_iter().chain([",", "not", "null", "default"]).collect();
    let mut type_name = read_piece(words, &ends, "a type")?;
    let mut rules = ColumnRules { length: read_length(&type_name)?, ..ColumnRules::default() };
    if rules.length.is_some() {
        // A cast to the declared type would cut a longer text, which has to be refused.
        type_name = "text".to_owned();
    } else if ["numeric", "decimal"].iter().any(|plain| type_name.eq_ignore_ascii_case(plain)) {
        type_name += &write_digits(&UNCONSTRAINED);
    }
    loop {
        if words.take_keywords(&["not", "null"]) {
            rules.is_required = true;
        } else if words.take_keywords(&["default", "null"]) || words.take_keyword("null") {
            continue;
        } else if words.take_keyword("default") {
            rules.default = Some(check_default(read_piece(words, &ends, "a value")?)?);
        } else {
            refuse_constraint(words)?;
            return Ok(ColumnDeclaration { name, type_name, rules });
        }
    }
}

/// A default is computed with the rights of whoever inserts a row. With a sub-query, the owner of the table could read
/// what that writer may read.
fn check_default(expression: String) -> Result<String> {
    let reaches_out =
        |token: Token| token == Token::Symbol('$') || ["select", "table", "values"].iter().any(|word| token.is(word));
    if Tokens::of(&expression).any(|(token, ..)| reaches_out(token)) {
        return Err(report_unsupported("a sub-query or a placeholder in DEFAULT"));
    }
    Ok(expression)
}

/// Returns the limit of `varchar(n)`. Fails for `char(n)`, whose padding Delta's readers would not ignore, and for other
/// types that promise what no table keeps.
fn read_length(type_name: &str) -> Result<Option<u32>> {
    let words: Vec<String> = Tokens::of(type_name).filter_map(|(token, ..)| token.name().map(str::to_owned)).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let length = match words[..] {
        ["varchar", length] | ["character" | "char", "varying", length] => length,
        ["character" | "char", "varying"] => return Ok(None),
        ["character" | "char" | "bpchar", ..] => return Err(report_unsupported("a column of the padded type `char`")),
        ["timestamp" | "timestamptz", "0" | "1" | "2" | "3" | "4" | "5", ..] => {
            return Err(MeshError::unsupported("a table stores timestamps in microseconds; leave out the precision"));
        }
        ["serial" | "smallserial" | "bigserial" | "serial2" | "serial4" | "serial8"] => {
            return Err(MeshError::unsupported("a table has no sequences; use `bigint`, and give each row its number"));
        }
        _ => return Ok(None),
    };
    match length.parse() {
        Ok(length @ 1..) if !type_name.contains('[') => Ok(Some(length)),
        _ => Err(report_unsupported(format_args!("the type `{type_name}`"))),
    }
}

fn refuse_constraint(words: &mut Words<'_>) -> Result<()> {
    match CONSTRAINTS.into_iter().find(|keyword| words.peek().is_some_and(|token| token.is(keyword))) {
        Some(keyword) => Err(MeshError::unsupported(format!(
            "`{}` is not supported in a table, which keeps only NOT NULL, DEFAULT and the length of a text",
            keyword.to_uppercase()
        ))),
        None => Ok(()),
    }
}
