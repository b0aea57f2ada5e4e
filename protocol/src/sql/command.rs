//! The statements that are answered without the query engine, and which first word leads to which of them.
//!
//! A new command is a variant of [`Command`], and a line for its first word in the function of its [`Handler`].
//!
//! INVARIANT: a text that two handlers take is the same command for both.

use super::{
    admin::{self, AdminCommand, Listing},
    copy::{self, CopyFormat},
    cursor,
    lexemes::split_lexemes,
    prepared,
    setting::{self, Isolation},
    tokens::Token,
    words::{Words, report_unsupported},
};
use crate::error::{MeshError, Result};

#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// A statement that a gateway passes on to the coordinator. [`Command::parse`] returns `None` for it.
    Query(String),
    /// With the isolation level, if it names one.
    Begin(Option<Isolation>),
    /// `SET TRANSACTION`.
    SetIsolation(Isolation),
    /// `COMMIT`, `END`.
    Commit,
    /// `ROLLBACK`, `ABORT`.
    Rollback,
    Savepoint,
    /// `ROLLBACK TO SAVEPOINT`.
    RollbackTo,
    /// `RELEASE SAVEPOINT`.
    Release,
    /// `None` resets the setting.
    Set {
        name: String,
        value: Option<String>,
    },
    /// The same until the end of the transaction.
    SetLocal {
        name: String,
        value: Option<String>,
    },
    ResetAll,
    /// `SHOW` with the name of a setting.
    Show(String),
    DiscardAll,
    /// With the SQL text of each declared type.
    Prepare {
        name: String,
        types: Vec<String>,
        query: String,
    },
    /// With the SQL text of each argument.
    Execute {
        name: String,
        arguments: Vec<String>,
    },
    /// `None`: all prepared statements.
    Deallocate(Option<String>),
    Declare {
        cursor: String,
        query: String,
        hold: bool,
        binary: bool,
    },
    /// `count` `None`: all remaining rows. `skip`: `MOVE`.
    Fetch {
        cursor: String,
        count: Option<u64>,
        skip: bool,
    },
    /// `None`: all cursors.
    Close(Option<String>),
    Copy {
        query: String,
        format: CopyFormat,
    },
    /// A command without effect, by its tag. Clients send these when they return a connection to a pool.
    Nothing(&'static str),
    /// `SHOW SOURCES` and the like.
    List(Listing),
    Admin(AdminCommand),
}

/// The part of a node that answers a command. It passes all other statements on unchecked, so that an invalid one gets
/// the error of the part that would run it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handler {
    /// A gateway that keeps only options for its client: `SET`, `RESET` and `SHOW` of `greylag.*`.
    Session,
    /// A gateway that keeps a connection: all settings, transactions, prepared statements, cursors and `COPY`.
    Connection,
    /// `CREATE` and `DROP` of resources, `COMMENT ON`, `KILL QUERY`, and listings.
    Coordinator,
}

impl Command {
    /// Parses one statement. `None` if `handler` passes it on.
    ///
    /// GL1001 for a command that is not complete, GL1005 for one that asks for what is not offered.
    ///
    /// ```
    /// use greylag_protocol::sql::{Command, Handler};
    ///
    /// assert_eq!(Command::parse("/* done */ COMMIT", Handler::Connection)?, Some(Command::Commit));
    /// assert_eq!(Command::parse("SELECT 1", Handler::Connection)?, None);
    /// # Ok::<(), greylag_protocol::MeshError>(())
    /// ```
    pub fn parse(sql: &str, handler: Handler) -> Result<Option<Self>> {
        let mut words = Words::new(sql);
        let Some((Token::Word(first), ..)) = words.next() else { return Ok(None) };
        let command = match handler {
            Handler::Session => parse_for_session(&first, words),
            Handler::Connection => parse_for_connection(&first, words),
            Handler::Coordinator => parse_for_coordinator(&first, words),
        }?;
        if command.as_ref().is_some_and(|command| !command.has_query()) && is_cut_off(sql) {
            return Err(MeshError::syntax("a string, quoted name or comment is not closed"));
        }
        Ok(command)
    }

    /// Whether the command has a query in the session's dialect, whose strings may end by other rules.
    fn has_query(&self) -> bool {
        matches!(self, Self::Query(_) | Self::Prepare { .. } | Self::Declare { .. } | Self::Copy { .. })
    }
}

pub(super) fn is_cut_off(sql: &str) -> bool {
    split_lexemes(sql).any(|lexeme| !lexeme.is_closed)
}

fn parse_for_session(first: &str, words: Words<'_>) -> Result<Option<Command>> {
    match first {
        "set" | "reset" | "show" if setting::names_option(first, words.clone()) => parse_for_connection(first, words),
        _ => Ok(None),
    }
}

fn parse_for_connection(first: &str, mut words: Words<'_>) -> Result<Option<Command>> {
    Ok(Some(match first {
        "set" => setting::parse_set(words)?,
        "reset" => setting::parse_reset(words)?,
        "show" => return setting::parse_show(words),
        "begin" | "start" => Command::Begin(setting::find_isolation(&words)?),
        "commit" | "end" => Command::Commit,
        "rollback" if words.has_keyword("to") => Command::RollbackTo,
        "rollback" | "abort" => Command::Rollback,
        "savepoint" => Command::Savepoint,
        "release" => Command::Release,
        "discard" => read_name_or_all(words)?.map_or(Command::DiscardAll, |_| Command::Nothing("DISCARD")),
        "prepare" => prepared::parse_prepare(words)?,
        "execute" => prepared::parse_execute(words)?,
        "deallocate" => {
            words.take_keyword("prepare");
            Command::Deallocate(read_name_or_all(words)?)
        }
        "declare" => cursor::parse_declare(words)?,
        "fetch" | "move" => cursor::parse_fetch(words, first == "move")?,
        "close" => Command::Close(read_name_or_all(words)?),
        "copy" => copy::parse_copy(words)?,
        "unlisten" => Command::Nothing("UNLISTEN"),
        "listen" | "notify" | "lock" => return Err(report_unsupported(format_args!("`{}`", first.to_uppercase()))),
        _ => return Ok(None),
    }))
}

fn parse_for_coordinator(first: &str, words: Words<'_>) -> Result<Option<Command>> {
    Ok(match first {
        "create" => admin::parse_create(words)?.map(Command::Admin),
        "drop" => admin::parse_drop(words)?.map(Command::Admin),
        "alter" => admin::parse_alter(words)?.map(Command::Admin),
        "comment" => admin::parse_comment(words)?.map(Command::Admin),
        "refresh" => admin::parse_refresh(words)?.map(Command::Admin),
        "kill" => admin::parse_kill(words)?.map(Command::Admin),
        "show" => admin::parse_listing(words).map(Command::List),
        _ => None,
    })
}

/// `None` for `ALL`.
fn read_name_or_all(mut words: Words<'_>) -> Result<Option<String>> {
    Ok(Some(words.read_name("a name")?).filter(|name| name != "all"))
}
