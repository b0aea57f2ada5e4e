//! Parses the declaration of a view, from its name on.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    tokens::Token,
    words::{Words, report_unsupported},
};
use crate::{
    duration::{DURATION_FORM, parse_duration},
    error::{MeshError, Result},
    ids::RESERVED_NAMES,
    name::quote_identifier,
    state::{Following, LookBack, Materialization, Sharing, TimeOfDay, VIEWS_SCHEMA, View},
    text::zone::Zone,
};

const PLAIN_FORM: &str = "CREATE VIEW name [COMMENT 'text'] [MEASURES (name AS aggregate)] AS SELECT ...";
const MATERIALIZED_FORM: &str = "CREATE MATERIALIZED VIEW name [IN source] [REFRESH EVERY 5 minutes] [REFRESH AT \
    '06:00'] [TIME ZONE 'name'] [INCREMENTAL BY column] [LOOK BACK 1 hour] [UNIQUE KEY (columns)] [PARTITION BY \
    (columns)] [FOLLOW [MAX WAL '1GB']] [USABLE WITHIN 1 minute] AS SELECT ...";

/// Whether the parts of a name are `name`, `views.name` or `greylag.views.name`.
pub(super) fn names_view(parts: &[String]) -> bool {
    match parts {
        [_] => true,
        [schema, _] => schema == VIEWS_SCHEMA,
        [catalog, schema, _] => catalog == RESERVED_NAMES[0] && schema == VIEWS_SCHEMA,
        _ => false,
    }
}

/// Reads the name of a view without its schema. Another schema stays a part of the name, which then names no view.
pub(super) fn read_view_name(words: &mut Words<'_>) -> Result<String> {
    if words.peek().and_then(Token::name).is_none() {
        return Err(words.report_expected("the name of a view"));
    }
    let mut parts = words.read_parts()?;
    Ok(if names_view(&parts) { parts.pop().unwrap_or_default() } else { parts.join(".") })
}

/// `name [(columns)] [WITH (security_invoker = false)] [COMMENT 'text'] [MEASURES (revenue AS sum(price), ...)] AS query`
pub(super) fn read_view(mut words: Words<'_>, is_materialized: bool) -> Result<View> {
    let name = read_view_name(&mut words)?;
    let columns = if words.peek() == Some(&Token::Symbol('(')) { words.read_columns()? } else { Vec::new() };
    let sharing = if words.take_keyword("with") { read_sharing(&mut words)? } else { None };
    let materialized = is_materialized.then(|| read_materialization(&mut words)).transpose()?;
    let description = words.take_keyword("comment").then(|| words.read_text("the comment")).transpose()?;
    let measures = if words.take_keyword("measures") { read_measures(&mut words)? } else { BTreeMap::new() };
    let Some(begin) = words.take_keyword_end("as") else {
        return Err(words.report_expected(if is_materialized { MATERIALIZED_FORM } else { PLAIN_FORM }));
    };
    let end = if is_materialized { find_query_end(words.clone())? } else { words.sql.len() };
    let sql = rename_columns(words.sql[begin..end].trim().trim_end_matches(';').trim_end(), &name, &columns);
    Ok(View { name, sql, description, measures, query: None, materialized, sharing })
}

/// Returns a query whose first columns have these names.
pub(super) fn rename_columns(query: &str, table: &str, columns: &[String]) -> String {
    if columns.is_empty() {
        return query.to_owned();
    }
    let columns: Vec<String> = columns.iter().map(|name| quote_identifier(name)).collect();
    // The line break ends a comment that the query may have in its last line.
    format!("SELECT * FROM ({query}\n) AS {} ({})", quote_identifier(table), columns.join(", "))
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
    let mut clauses = BTreeSet::new();
    while let Some(clause) = read_clause(words, &mut found)? {
        if !clauses.insert(clause) {
            return Err(MeshError::syntax(format!("the view has {clause} twice; write it once")));
        }
    }
    Ok(found)
}

/// Reads the next clause into `found`, and returns its keywords. It is `None` if no clause comes next.
fn read_clause(words: &mut Words<'_>, found: &mut Materialization) -> Result<Option<&'static str>> {
    let clause = if words.take_keyword("in") {
        found.source = words.read_name("the name of a writable source")?;
        "IN"
    } else if words.take_keywords(&["refresh", "at"]) {
        found.refresh_at = read_times(words)?;
        "REFRESH AT"
    } else if words.take_keyword("refresh") {
        let begin = words.take_keyword_end("every").ok_or_else(|| words.report_expected("EVERY or AT"))?;
        let refuse = || MeshError::syntax(format!("what follows REFRESH EVERY must be {DURATION_FORM}"));
        found.every_ms = Some(read_amount(words, begin, parse_duration).ok_or_else(refuse)?.as_millis() as u64);
        "REFRESH EVERY"
    } else if words.take_keywords(&["time", "zone"]) {
        // UTC is noted too, so that the session's zone does not take its place.
        found.time_zone = Some(read_zone(words)?.write_label());
        "TIME ZONE"
    } else if words.take_keyword("incremental") {
        words.expect_keyword("by")?;
        found.incremental_by = Some(words.read_name("the name of a column")?);
        "INCREMENTAL BY"
    } else if words.take_keyword("look") {
        let begin = words.take_keyword_end("back").ok_or_else(|| words.report_expected("BACK"))?;
        let refuse = || MeshError::syntax(format!("what follows LOOK BACK must be {}", LookBack::FORM));
        found.look_back = Some(read_amount(words, begin, LookBack::parse).ok_or_else(refuse)?);
        "LOOK BACK"
    } else if words.take_keywords(&["unique", "key"]) {
        found.unique_key = words.read_columns()?;
        "UNIQUE KEY"
    } else if words.take_keywords(&["partition", "by"]) {
        found.partition_by = words.read_columns()?;
        "PARTITION BY"
    } else if words.take_keyword("follow") {
        found.following = Some(read_following(words)?);
        "FOLLOW"
    } else if words.take_keyword("usable") {
        let begin = words.take_keyword_end("within").ok_or_else(|| words.report_expected("WITHIN"))?;
        let refuse = || MeshError::syntax(format!("what follows USABLE WITHIN must be {DURATION_FORM}"));
        let age = read_amount(words, begin, parse_duration).ok_or_else(refuse)?;
        found.usable_within_ms = Some(age.as_millis() as u64);
        "USABLE WITHIN"
    } else {
        return Ok(None);
    };
    Ok(Some(clause))
}

/// `[MAX WAL '2GB']`
fn read_following(words: &mut Words<'_>) -> Result<Following> {
    if !words.take_keyword("max") {
        return Ok(Following::default());
    }
    let begin = words.take_keyword_end("wal").ok_or_else(|| words.report_expected("WAL"))?;
    let refuse = || MeshError::syntax(format!("what follows MAX WAL must be {}", Following::SIZE_FORM));
    read_amount(words, begin, Following::parse_limit).ok_or_else(refuse)
}

/// `'06:00', '18:30'`
fn read_times(words: &mut Words<'_>) -> Result<Vec<TimeOfDay>> {
    let mut times = Vec::new();
    loop {
        let text = words.read_text("a time of day")?;
        let refuse = || MeshError::syntax(format!("REFRESH AT: `{text}` must be {}", TimeOfDay::FORM));
        times.push(TimeOfDay::parse(&text).ok_or_else(refuse)?);
        if !words.take_symbol(',') {
            return Ok(times);
        }
    }
}

fn read_zone(words: &mut Words<'_>) -> Result<Zone> {
    let name = words.read_text("the name of a time zone")?;
    let refuse = || MeshError::syntax(format!("the time zone `{name}` is not known: use one such as `Europe/Madrid`"));
    Zone::parse_setting(&name).ok_or_else(refuse)
}

/// Reads `5 minutes`, `'5m'`, `INTERVAL '5' minute` or a number, as far as `parse` accepts them.
fn read_amount<T>(words: &mut Words<'_>, begin: usize, parse: fn(&str) -> Option<T>) -> Option<T> {
    let begin = words.take_keyword_end("interval").unwrap_or(begin);
    // The form with two tokens is tried first, because a number may also stand without its unit.
    for last_token in [1, 0] {
        let mut ahead = words.clone();
        let Some((_, _, end)) = ahead.nth(last_token) else { continue };
        if let Some(amount) = parse(&words.sql[begin..end].replace('\'', "")) {
            *words = ahead;
            return Some(amount);
        }
    }
    None
}

/// `(name AS aggregate, ...)`
fn read_measures(words: &mut Words<'_>) -> Result<BTreeMap<String, String>> {
    let mut measures = BTreeMap::new();
    if words.take_symbol('(') {
        loop {
            let name = words.read_name("the name of a measure")?;
            let Some(begin) = words.take_keyword_end("as") else { break };
            let Some((separator, end)) = skip_list_item(words) else { break };
            if measures.contains_key(&name) {
                return Err(MeshError::syntax(format!("the view has the measure `{name}` twice; rename one of them")));
            }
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
