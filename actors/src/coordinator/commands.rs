//! Statements that do something instead of reading: `CREATE VIEW`, `CREATE SOURCE`, `DROP ...` are other ways to declare
//! resources, `KILL QUERY 'id'` cancels a statement, and some forms of `SHOW` list what exists.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::stream;
use greylag_governance::identity::key::require;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result, SourceName,
    sql::{Token, Tokens},
    state::{Resource, ResourceId, Scope, SourceSpec, View},
    statement::{AdminCall, AdminReply, RunningStatement, Session, StatementInfo, StatementService},
};
use uuid::Uuid;

/// What a statement asks for.
#[derive(Debug, PartialEq)]
pub(super) enum Command {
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
    /// Another way to write a query.
    Query(&'static str),
}

/// `SHOW` with what it lists.
const LISTS: [(&str, &str); 5] = [
    ("sources", "SELECT name, kind, status FROM system.sources ORDER BY name"),
    ("views", "SELECT name, description FROM system.views ORDER BY name"),
    ("schemas", "SELECT DISTINCT source, schema FROM system.tables ORDER BY source, schema"),
    ("policies", "SELECT id, effect, mode, tables FROM system.policies ORDER BY id"),
    ("queries", "SELECT query, principal, state, sql FROM system.queries WHERE state = 'running'"),
];

fn syntax(message: impl Into<String>) -> MeshError {
    MeshError::new(ErrorCode::Syntax, message)
}

/// The words of a statement, with the place of each in the text.
struct Words<'a> {
    text: &'a str,
    tokens: std::iter::Peekable<Tokens<'a>>,
}

impl Words<'_> {
    fn keyword(&mut self, keyword: &str) -> bool {
        self.tokens.next_if(|(token, ..)| token.is(keyword)).is_some()
    }

    fn symbol(&mut self, symbol: char) -> bool {
        self.tokens.next_if(|(token, ..)| *token == Token::Symbol(symbol)).is_some()
    }

    fn name(&mut self, of: &str) -> Result<String> {
        match self.tokens.next() {
            Some((Token::Word(name) | Token::Name(name), ..)) => Ok(name),
            _ => Err(syntax(format!("expected the name of a {of}"))),
        }
    }

    fn text(&mut self, of: &str) -> Result<String> {
        match self.tokens.next() {
            Some((Token::Text(text), ..)) => Ok(text),
            _ => Err(syntax(format!("expected {of} in single quotes"))),
        }
    }

    fn end(mut self) -> Result<()> {
        match self.tokens.next() {
            None | Some((Token::Symbol(';'), ..)) => Ok(()),
            Some((_, from, to)) => Err(syntax(format!("unexpected `{}`", &self.text[from..to]))),
        }
    }
}

/// `None` for any other statement.
pub(super) fn parse(sql: &str) -> Result<Option<Command>> {
    let mut words = Words { text: sql, tokens: Tokens::of(sql).peekable() };
    if words.keyword("kill") && words.keyword("query") {
        let id = match words.tokens.next() {
            Some((Token::Text(id) | Token::Word(id), ..)) => id,
            _ => String::new(),
        };
        let id = id.parse().map_err(|_| syntax(format!("`{id}` is not the id of a query: use KILL QUERY 'id'")))?;
        return words.end().map(|()| Some(Command::Kill(QueryId(id))));
    }
    if words.keyword("create") {
        let replace = words.keyword("or") && words.keyword("replace");
        return match () {
            () if words.keyword("view") => view(words, replace).map(Some),
            () if words.keyword("source") => source(words, replace).map(Some),
            () => Ok(None),
        };
    }
    if words.keyword("drop") {
        let kinds = ["view", "source", "policy", "tag", "attribute"];
        let Some(kind) = kinds.into_iter().find(|kind| words.keyword(kind)) else { return Ok(None) };
        let if_exists = words.keyword("if") && words.keyword("exists");
        let id = ResourceId::named(kind, &own_name(&words.name(kind)?))?;
        return words.end().map(|()| Some(Command::Drop { id, if_exists }));
    }
    if words.keyword("show") {
        let list = LISTS.into_iter().find(|(what, _)| words.keyword(what));
        return Ok(list.filter(|_| words.end().is_ok()).map(|(_, query)| Command::Query(query)));
    }
    Ok(None)
}

/// `views.name` is the view `name`.
fn own_name(name: &str) -> String {
    name.strip_prefix("views.").unwrap_or(name).to_owned()
}

/// `name [COMMENT 'text'] [MEASURES (revenue AS sum(price), ...)] AS query`
fn view(mut words: Words<'_>, replace: bool) -> Result<Command> {
    let name = own_name(&words.name("view")?);
    let description = words.keyword("comment").then(|| words.text("the comment")).transpose()?;
    let measures = if words.keyword("measures") { measures(&mut words)? } else { BTreeMap::new() };
    let Some((_, _, end)) = words.tokens.next_if(|(token, ..)| token.is("as")) else {
        return Err(syntax("expected CREATE VIEW name [COMMENT 'text'] [MEASURES (name AS aggregate)] AS SELECT ..."));
    };
    let sql = words.text[end..].trim().trim_end_matches(';').trim_end().to_owned();
    let view = View { name, sql, description, measures, query: None };
    Ok(Command::Create { resource: Resource::View(Box::new(view)), replace })
}

/// `(name AS aggregate, ...)`
fn measures(words: &mut Words<'_>) -> Result<BTreeMap<String, String>> {
    let mut measures = BTreeMap::new();
    let mut follows = words.symbol('(');
    while follows {
        let name = words.name("measure")?;
        let Some((_, _, begin)) = words.tokens.next_if(|(token, ..)| token.is("as")) else { break };
        let mut depth = 0;
        let end = words.tokens.find(|(token, ..)| {
            match token {
                Token::Symbol('(') => depth += 1,
                Token::Symbol(')') => depth -= 1,
                _ => {}
            }
            depth < 0 || (depth == 0 && *token == Token::Symbol(','))
        });
        let Some((last, end, _)) = end else { break };
        measures.insert(name, words.text[begin..end].trim().to_owned());
        follows = last == Token::Symbol(',');
        if !follows {
            return Ok(measures);
        }
    }
    Err(syntax("expected MEASURES (name AS aggregate, ...)"))
}

/// `name USING connector [WITH (option = 'value', ...)]`
fn source(mut words: Words<'_>, replace: bool) -> Result<Command> {
    let name = SourceName::new(words.name("source")?)?;
    if !words.keyword("using") {
        return Err(syntax("expected CREATE SOURCE name USING connector WITH (option = 'value')"));
    }
    let (kind, mut options) = (words.name("connector")?, BTreeMap::new());
    if words.keyword("with") && words.symbol('(') {
        while !words.symbol(')') {
            let option = words.name("option")?;
            if !words.symbol('=') {
                return Err(syntax(format!("expected `{option} = 'value'`")));
            }
            options.insert(option, words.text("the option's value")?);
            let _ = words.symbol(',');
        }
    }
    words.end()?;
    let spec = SourceSpec { name, kind, options, labels: BTreeMap::new(), replicas: 1 };
    Ok(Command::Create { resource: Resource::Source(spec), replace })
}

fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("result", DataType::Utf8, false)]))
}

pub(super) fn described() -> StatementInfo {
    StatementInfo { query: None, schema: schema(), parameters: Arc::new(Schema::empty()) }
}

/// Does what the statement asks for, and returns one row that says what has happened.
pub(super) async fn run(
    service: &impl StatementService,
    session: &Session,
    command: Command,
) -> Result<RunningStatement> {
    let result = match command {
        Command::Query(sql) => return service.execute(session, sql, None).await,
        Command::Kill(query) => {
            if !service.cancel(session, query).await? {
                let message =
                    format!("no statement `{query}` is running: `SELECT query, sql FROM system.queries` lists them");
                return Err(MeshError::new(ErrorCode::InvalidStatement, message));
            }
            format!("{query} cancelled")
        }
        Command::Create { resource, replace } => {
            require(&session.principal, Scope::Manage)?;
            let id = resource.id();
            if !replace && exists(service, session, &id).await? {
                let message = format!("{id} exists already: use CREATE OR REPLACE to change it");
                return Err(MeshError::new(ErrorCode::InvalidResource, message));
            }
            match service.admin(session, AdminCall::put(resource)).await? {
                AdminReply::Applied { changed: false, .. } => format!("{id} unchanged"),
                AdminReply::Applied { version: 2.., .. } => format!("{id} changed"),
                _ => format!("{id} created"),
            }
        }
        Command::Drop { id, if_exists } => {
            require(&session.principal, Scope::Manage)?;
            if !exists(service, session, &id).await? {
                if !if_exists {
                    return Err(MeshError::new(ErrorCode::InvalidResource, format!("there is no {id}")));
                }
                format!("there is no {id}")
            } else {
                service.admin(session, AdminCall::DeleteResource { id: id.clone() }).await?;
                format!("{id} dropped")
            }
        }
    };
    let result: ArrayRef = Arc::new(StringArray::from(vec![result]));
    let row = RecordBatch::try_new(schema(), vec![result]).map_err(|e| MeshError::internal(e.to_string()))?;
    let batches = Box::pin(stream::iter([Ok(row)]));
    Ok(RunningStatement::new(QueryId(Uuid::new_v4()), schema(), batches))
}

async fn exists(service: &impl StatementService, session: &Session, id: &ResourceId) -> Result<bool> {
    let found = service.admin(session, AdminCall::ShowResource { of: id.clone() }).await?;
    Ok(matches!(found, AdminReply::Resource(Some(_))))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_are_taken_from_the_engine() {
        for other in ["", "SELECT 1", "KILL", "CREATE TABLE t (a int)", "DROP TABLE t", "SHOW TABLES", "SHOW views x"] {
            assert_eq!(parse(other).unwrap(), None, "{other}");
        }
        let id = Uuid::from_u128(7);
        assert_eq!(parse(&format!("kill query '{id}';")).unwrap(), Some(Command::Kill(QueryId(id))));
        for wrong in ["KILL QUERY", "KILL QUERY 5", "CREATE VIEW v SELECT 1", "CREATE SOURCE a WITH ()", "DROP VIEW"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_view_and_a_source_are_declared() {
        let text = "CREATE OR REPLACE VIEW views.Busy COMMENT 'it''s busy' AS\nSELECT 1 AS \"A\" -- why\n;";
        let Some(Command::Create { resource: Resource::View(view), replace: true }) = parse(text).unwrap() else {
            panic!("it is a view")
        };
        assert_eq!((view.name.as_str(), view.description.as_deref()), ("busy", Some("it's busy")));
        assert_eq!(view.sql, "SELECT 1 AS \"A\" -- why");
        let text = "CREATE VIEW v MEASURES (revenue AS sum(a * (b + 1)), n AS count(*)) AS SELECT 1";
        let Some(Command::Create { resource: Resource::View(view), .. }) = parse(text).unwrap() else {
            panic!("it is a view")
        };
        assert_eq!((view.measures["revenue"].as_str(), view.measures["n"].as_str()), ("sum(a * (b + 1))", "count(*)"));
        assert!(parse("CREATE VIEW v MEASURES (a AS sum(b) AS SELECT 1").is_err());
        let text = "CREATE SOURCE shop USING postgres WITH (url = 'file:/x', \"schemas\" = 'a,b')";
        let Some(Command::Create { resource: Resource::Source(spec), replace: false }) = parse(text).unwrap() else {
            panic!("it is a source")
        };
        assert_eq!((spec.kind.as_str(), spec.options["schemas"].as_str()), ("postgres", "a,b"));
    }
}
