//! Parses the coordinator's commands: `CREATE` and `DROP` of resources, `COMMENT ON`, `REFRESH`, `KILL QUERY`, and
//! listings.

use std::collections::BTreeMap;

use super::{
    tokens::Token,
    views::{names_view, read_view, read_view_name},
    words::Words,
};
use crate::{
    error::{MeshError, Result},
    ids::{QueryId, SourceName},
    memories::Erasure,
    name::dotted,
    state::{Extent, Resource, ResourceId, SourceSpec},
};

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
    /// `DROP VIEW .. CASCADE`, which also drops the views that use it.
    DropWithUsers {
        view: String,
        if_exists: bool,
    },
    RenameView {
        from: String,
        to: String,
    },
    EraseMemories(Erasure),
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

/// `DROP kind [IF EXISTS] name`, with `CASCADE` or `RESTRICT` for a view. `None` if `kind` is not a kind of resource.
pub(super) fn parse_drop(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    if words.take_keyword("memories") {
        return parse_erasure(words).map(Some);
    }
    if words.take_keyword("materialized") && !words.peek().is_some_and(|token| token.is("view")) {
        return Err(words.report_expected("VIEW"));
    }
    let Some(kind) = ResourceId::NAMED_KINDS.into_iter().find(|kind| words.take_keyword(kind)) else {
        return Ok(None);
    };
    let if_exists = words.take_keyword("if") && words.take_keyword("exists");
    let name = match kind {
        "description" | "contract" | "pool" => dotted(words.read_parts()?.iter().map(String::as_str)),
        "view" => read_view_name(&mut words)?,
        _ => words.read_name(format_args!("the name of a {kind}"))?,
    };
    let id = ResourceId::named(kind, &name)?;
    let cascades = kind == "view" && !words.take_keyword("restrict") && words.take_keyword("cascade");
    check_end(words)?;
    Ok(Some(if cascades {
        AdminCommand::DropWithUsers { view: name, if_exists }
    } else {
        AdminCommand::Drop { id, if_exists }
    }))
}

/// `DROP MEMORIES OF 'id' [IN ORGANISATION 'name']`, from `OF` on.
fn parse_erasure(mut words: Words<'_>) -> Result<AdminCommand> {
    if !words.take_keyword("of") {
        return Err(words.report_expected("DROP MEMORIES OF 'id' [IN ORGANISATION 'name']"));
    }
    let id = words.read_text("the id of a principal")?;
    let has_organisation = words.take_keywords(&["in", "organisation"]);
    let organisation = has_organisation.then(|| words.read_text("the name of an organisation")).transpose()?;
    check_end(words)?;
    Ok(AdminCommand::EraseMemories(Erasure { id, organisation }))
}

/// `ALTER [MATERIALIZED] VIEW name RENAME TO name`. As in PostgreSQL, `ALTER TABLE views.name` does the same. `None` for
/// any other `ALTER`.
pub(super) fn parse_alter(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    let is_table = words.take_keyword("table");
    if !is_table && !words.take_keyword("view") && !words.take_keywords(&["materialized", "view"]) {
        return Ok(None);
    }
    if is_table && !words.clone().read_parts().is_ok_and(|parts| names_view(&parts) && parts.len() > 1) {
        return Ok(None);
    }
    let from = read_view_name(&mut words)?;
    if !words.take_keywords(&["rename", "to"]) {
        return Err(words.report_expected("RENAME TO; CREATE OR REPLACE changes the rest of a view"));
    }
    let to = words.read_name("the new name")?;
    check_end(words)?;
    Ok(Some(AdminCommand::RenameView { from, to }))
}

/// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [FULL] [WITH DATA]`. No refresh blocks a reader.
pub(super) fn parse_refresh(mut words: Words<'_>) -> Result<Option<AdminCommand>> {
    if !(words.take_keyword("materialized") && words.take_keyword("view")) {
        return Ok(None);
    }
    words.take_keyword("concurrently");
    let view = read_view_name(&mut words)?;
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
    let name = words.read_parts()?;
    if !words.take_keyword("is") {
        return Err(words.report_expected("IS"));
    }
    let text = if words.take_keyword("null") { None } else { Some(words.read_text("NULL, or the comment")?) };
    check_end(words)?;
    // As in PostgreSQL, an empty text removes the comment too.
    Ok(Some(AdminCommand::Comment { on, name, text: text.filter(|text| !text.is_empty()) }))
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
