//! Parses the coordinator's commands: `CREATE` and `DROP` of resources, `COMMENT ON`, `REFRESH`, `KILL QUERY`, and
//! listings.

use std::collections::BTreeMap;

use super::{
    tokens::Token,
    words::{Words, report_unsupported},
};
use crate::{
    duration::{DURATION_FORM, parse_duration},
    error::{MeshError, Result},
    ids::{QueryId, SourceName},
    name::dotted,
    state::{Extent, Materialization, Resource, ResourceId, Sharing, SourceSpec, View},
};

const MATERIALIZED_FORM: &str =
    "CREATE MATERIALIZED VIEW name [IN source] [REFRESH EVERY 5 minutes] [INCREMENTAL BY column] AS SELECT ...";

/// A statement that stands for an administrator call.
#[derive(Debug, Clone, PartialEq)]
pub enum AdminCommand {
    Kill(QueryId),
    /// `replace`: also if it exists already.
    Create {
        resource: Resource,
        replace: bool,
    },
    Drop {
        id: ResourceId,
        if_exists: bool,
    },
    /// `name` has the parts that were written. `text` `None` removes the comment.
    Comment {
        on: Commented,
        name: Vec<String>,
        text: Option<String>,
    },
    Refresh {
        view: String,
        extent: Extent,
    },
    /// `IF NOT EXISTS`.
    CreateIfMissing(Resource),
}

/// What `COMMENT ON` is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Commented {
    Source,
    /// A table or view.
    Table,
    Column,
}

/// What `SHOW` lists from the `system` tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    Sources,
    Views,
    Schemas,
    Policies,
    Queries,
}

impl Listing {
    pub(super) fn find(name: &str) -> Option<Self> {
        Some(match name {
            "sources" => Self::Sources,
            "views" => Self::Views,
            "schemas" => Self::Schemas,
            "policies" => Self::Policies,
            "queries" => Self::Queries,
            _ => return None,
        })
    }
}

/// `SHOW SOURCES`. `None` for any other `SHOW`.
pub(super) fn parse_listing(mut words: Words<'_>) -> Option<Listing> {
    let Some((Token::Word(name), ..)) = words.next() else { return None };
    Listing::find(&name).filter(|_| check_end(words).is_ok())
}

/// `KILL QUERY 'id'`.
pub(super) fn parse_kill(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    if !words.take_keyword("query") {
        return Ok(None);
    }
    let id = match words.next() {
        Some((Token::Text(id) | Token::Word(id), ..)) => id,
        _ => String::new(),
    };
    let invalid = |_| MeshError::syntax(format!("`{id}` is not the id of a query: use KILL QUERY 'id'"));
    let id = id.parse().map_err(invalid)?;
    check_end(words)?;
    Ok(Some(AdminCommand::Kill(QueryId(id))))
}

/// `DROP kind [IF EXISTS] name`. `None` if `kind` is not a kind of resource.
pub(super) fn parse_drop(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    if words.take_keyword("materialized") && !words.peek().is_some_and(|token| token.is("view")) {
        return Err(words.report_expected("VIEW"));
    }
    let Some(kind) = ResourceId::NAMED_KINDS.into_iter().find(|kind| words.take_keyword(kind)) else {
        return Ok(None);
    };
    let if_exists = words.take_keyword("if") && words.take_keyword("exists");
    let name = match kind {
        "description" | "contract" | "pool" => dotted(read_parts(&mut words)?.iter().map(String::as_str)),
        _ => read_resource_name(&mut words, kind)?,
    };
    let id = ResourceId::named(kind, &name)?;
    check_end(words)?;
    Ok(Some(AdminCommand::Drop { id, if_exists }))
}

/// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [FULL] [WITH DATA]`. No refresh blocks a reader.
pub(super) fn parse_refresh(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    if !(words.take_keyword("materialized") && words.take_keyword("view")) {
        return Ok(None);
    }
    words.take_keyword("concurrently");
    let view = read_resource_name(&mut words, "view")?;
    let extent = if words.take_keyword("full") { Extent::Whole } else { Extent::AsDeclared };
    words.take_keywords(&["with", "data"]);
    check_end(words)?;
    Ok(Some(AdminCommand::Refresh { view, extent }))
}

/// `CREATE [OR REPLACE] [MATERIALIZED] VIEW | SOURCE [IF NOT EXISTS] ...`. `None` for any other `CREATE`.
pub(super) fn parse_create(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    let replace = words.take_keyword("or") && words.take_keyword("replace");
    let is_materialized = words.take_keyword("materialized");
    let is_view = words.take_keyword("view");
    if !is_view && (is_materialized || !words.take_keyword("source")) {
        return Ok(None);
    }
    let if_missing = words.take_keywords(&["if", "not", "exists"]);
    if replace && if_missing {
        return Err(MeshError::syntax("use either OR REPLACE or IF NOT EXISTS"));
    }
    let resource = match is_view {
        true => Resource::View(Box::new(read_view(words, is_materialized)?)),
        false => Resource::Source(read_source(words)?),
    };
    Ok(Some(if if_missing {
        AdminCommand::CreateIfMissing(resource)
    } else {
        AdminCommand::Create { resource, replace }
    }))
}

/// `COMMENT ON SOURCE | TABLE | [MATERIALIZED] VIEW | COLUMN name IS 'text' | NULL`. `None` for any other object.
pub(super) fn parse_comment(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    let kinds = [
        ("source", Commented::Source),
        ("table", Commented::Table),
        ("view", Commented::Table),
        ("column", Commented::Column),
    ];
    if !words.take_keyword("on") {
        return Ok(None);
    }
    let is_materialized = words.take_keyword("materialized");
    let mut kinds = kinds.into_iter().filter(|(kind, _)| !is_materialized || *kind == "view");
    let Some((_, on)) = kinds.find(|(kind, _)| words.take_keyword(kind)) else { return Ok(None) };
    let name = read_parts(&mut words)?;
    if !words.take_keyword("is") {
        return Err(words.report_expected("IS"));
    }
    let text = if words.take_keyword("null") { None } else { Some(words.read_text("NULL, or the comment")?) };
    check_end(words)?;
    // As in PostgreSQL, an empty text removes the comment too.
    Ok(Some(AdminCommand::Comment { on, name, text: text.filter(|text| !text.is_empty()) }))
}

/// The parts of `a."B".c`. A word includes the dots beside it.
fn read_parts(words: &mut Words<'_>) -> Result<Vec<String>> {
    let (mut parts, mut wants_part) = (Vec::new(), true);
    loop {
        match words.peek() {
            Some(Token::Name(name)) if wants_part => {
                parts.push(name.clone());
                wants_part = false;
            }
            Some(Token::Word(word)) if wants_part != word.starts_with('.') && !word.contains("..") => {
                parts.extend(word.split('.').filter(|part| !part.is_empty()).map(str::to_owned));
                wants_part = word.ends_with('.');
            }
            _ if wants_part => return Err(words.report_expected("a name")),
            _ => return Ok(parts),
        }
        words.next();
    }
}

/// `views.name` is the view `name`.
fn read_resource_name(words: &mut Words<'_>, kind: &str) -> Result<String> {
    let name = words.read_name(format_args!("the name of a {kind}"))?;
    Ok(name.strip_prefix("views.").unwrap_or(&name).to_owned())
}

/// `name [WITH (security_invoker = false)] [COMMENT 'text'] [MEASURES (revenue AS sum(price), ...)] AS query`
fn read_view(mut words: Words<'_>, is_materialized: bool) -> Result<View> {
    let name = read_resource_name(&mut words, "view")?;
    let sharing = if words.take_keyword("with") { read_sharing(&mut words)? } else { None };
    let materialized = is_materialized.then(|| read_materialization(&mut words)).transpose()?;
    let description = words.take_keyword("comment").then(|| words.read_text("the comment")).transpose()?;
    let measures = if words.take_keyword("measures") { read_measures(&mut words)? } else { BTreeMap::new() };
    let Some(begin) = words.take_keyword_end("as") else {
        let form = "CREATE VIEW name [COMMENT 'text'] [MEASURES (name AS aggregate)] AS SELECT ...";
        return Err(words.report_expected(if is_materialized { MATERIALIZED_FORM } else { form }));
    };
    let end = if is_materialized { find_query_end(words.clone())? } else { words.sql.len() };
    let sql = words.sql[begin..end].trim().trim_end_matches(';').trim_end().to_owned();
    Ok(View { name, sql, description, measures, query: None, materialized, sharing })
}

/// `(security_invoker = false)` shares a view, as in PostgreSQL. Unlike there, it is not the default.
fn read_sharing(words: &mut Words<'_>) -> Result<Option<Sharing>> {
    let mut is_invoker = true;
    let mut is_barrier = false;
    let mut separator = '(';
    while words.take_symbol(separator) {
        separator = ',';
        if words.take_keyword("security_invoker") {
            is_invoker = read_switch(words)?;
        } else if words.take_keyword("security_barrier") {
            is_barrier = read_switch(words)?;
        } else {
            return Err(words.report_expected("security_invoker or security_barrier"));
        }
    }
    if is_barrier && is_invoker {
        return Err(words.report_expected("security_invoker = false, because only a shared view is a barrier"));
    }
    if separator == '(' || !words.take_symbol(')') {
        return Err(words.report_expected("WITH (security_invoker = false) or WITH (security_invoker = true)"));
    }
    Ok((!is_invoker).then(Sharing::default))
}

/// An option without a value is switched on.
fn read_switch(words: &mut Words<'_>) -> Result<bool> {
    if !words.take_symbol('=') || words.take_keyword("true") || words.take_keyword("on") {
        Ok(true)
    } else if words.take_keyword("false") || words.take_keyword("off") {
        Ok(false)
    } else {
        Err(words.report_expected("true or false"))
    }
}

/// PostgreSQL writes `WITH DATA` after the query of a materialized view.
fn find_query_end(mut words: Words<'_>) -> Result<usize> {
    while let Some((token, begin, _)) = words.next() {
        let mut ahead = words.clone();
        let is_empty = token.is("with") && ahead.take_keyword("no");
        match token.is("with") && ahead.take_keyword("data") && ahead.is_at_end() {
            true if is_empty => return Err(report_unsupported("WITH NO DATA")),
            true => return Ok(begin),
            false => {}
        }
    }
    Ok(words.sql.len())
}

fn read_materialization(words: &mut Words<'_>) -> Result<Materialization> {
    let mut found = Materialization::default();
    loop {
        if words.take_keyword("in") {
            found.source = words.read_name("the name of a writable source")?;
        } else if words.take_keyword("refresh") {
            let begin = words.take_keyword_end("every").ok_or_else(|| words.report_expected("EVERY"))?;
            found.every_ms = Some(read_interval(words, begin)?);
        } else if words.take_keyword("incremental") {
            words.take_keyword_end("by").ok_or_else(|| words.report_expected("BY"))?;
            found.incremental_by = Some(words.read_name("the name of a column")?);
        } else {
            return Ok(found);
        }
    }
}

/// `5 minutes`, `'5m'` or `INTERVAL '5' minute`, in milliseconds.
fn read_interval(words: &mut Words<'_>, begin: usize) -> Result<u64> {
    let begin = words.take_keyword_end("interval").unwrap_or(begin);
    // The form with two tokens is tried first, because `0` is also a duration without its unit.
    for last_token in [1, 0] {
        let mut ahead = words.clone();
        let Some((_, _, end)) = ahead.nth(last_token) else { continue };
        if let Some(duration) = parse_duration(&words.sql[begin..end].replace('\'', "")) {
            *words = ahead;
            return Ok(duration.as_millis() as u64);
        }
    }
    Err(MeshError::syntax(format!("what follows REFRESH EVERY must be {DURATION_FORM}")))
}

/// `(name AS aggregate, ...)`
fn read_measures(words: &mut Words<'_>) -> Result<BTreeMap<String, String>> {
    let mut measures = BTreeMap::new();
    if words.take_symbol('(') {
        loop {
            let name = words.read_name("the name of a measure")?;
            let Some(begin) = words.take_keyword_end("as") else { break };
            let Some((separator, end)) = skip_list_item(words) else { break };
            measures.insert(name, words.sql[begin..end].trim().to_owned());
            if separator == ')' {
                return Ok(measures);
            }
        }
    }
    Err(words.report_expected("MEASURES (name AS aggregate, ...)"))
}

/// Moves behind the `,` or `)` that ends an item of a list, and returns it with its place in the text.
fn skip_list_item(words: &mut Words<'_>) -> Option<(char, usize)> {
    let mut depth = 0_usize;
    for (token, begin, _) in words {
        match token {
            Token::Symbol(separator @ (',' | ')')) if depth == 0 => return Some((separator, begin)),
            Token::Symbol('(') => depth += 1,
            Token::Symbol(')') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// `name USING connector [WITH (option = 'value', ...)]`
fn read_source(mut words: Words<'_>) -> Result<SourceSpec> {
    // An option's value may be a secret, so errors here do not quote what they find.
    let expected = |what: &str| MeshError::syntax(format!("expected {what}"));
    let name = SourceName::new(words.read_name("the name of a source")?)?;
    if !words.take_keyword("using") {
        return Err(expected("CREATE SOURCE name USING connector WITH (option = 'value')"));
    }
    let Some((Token::Word(kind) | Token::Name(kind), ..)) = words.next() else {
        return Err(expected("the name of a connector"));
    };
    let mut options = BTreeMap::new();
    if words.take_keyword("with") && words.take_symbol('(') {
        while !words.take_symbol(')') {
            let Some((Token::Word(option) | Token::Name(option), ..)) = words.next() else {
                return Err(expected("the name of an option"));
            };
            let (true, Some((Token::Text(value), ..))) = (words.take_symbol('='), words.next()) else {
                return Err(expected(&format!("`{option} = 'value'`, with the value in single quotes")));
            };
            options.insert(option, value);
            words.take_symbol(',');
        }
    }
    check_end(words)?;
    Ok(SourceSpec { name, kind, options, labels: BTreeMap::new(), replicas: 1 })
}

fn check_end(mut words: Words<'_>) -> Result<()> {
    match words.peek() {
        None | Some(Token::Symbol(';')) => Ok(()),
        Some(_) => Err(words.report_expected("the end")),
    }
}
