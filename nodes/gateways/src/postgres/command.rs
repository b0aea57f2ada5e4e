//! The statements that the gateway answers itself: transactions, settings, cursors, `COPY ... TO STDOUT`. They are about
//! a client's connection, of which the rest of the mesh knows nothing.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    sql::{Placed, Token, Tokens},
};

use super::{
    copy::CopyFormat,
    transaction::{DEFAULT_ISOLATION, Isolation},
};

/// What `SHOW` lists instead of a setting.
const LISTS: [&str; 8] = ["columns", "databases", "policies", "queries", "schemas", "sources", "tables", "views"];

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Command {
    /// For the coordinator.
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
    ResetAll,
    Show(String),
    DiscardAll,
    /// `None`: all prepared statements.
    Deallocate(Option<String>),
    Declare {
        cursor: String,
        query: String,
        hold: bool,
        binary: bool,
    },
    /// `count` `None`: all remaining rows.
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
    /// Notifications and locks, which clients give up when they return a connection to a pool.
    Nothing(&'static str),
}

impl Command {
    /// GL1001 for one of these that is not complete, GL1005 for one that asks for what is not offered.
    pub(super) fn of(sql: &str) -> Result<Self> {
        let tokens: Vec<Placed> = Tokens::of(sql).take(WORDS_MAX).collect();
        let words = Words { sql, tokens: &tokens, at: 0 };
        match tokens.first() {
            Some((Token::Word(first), ..)) => words.after(first),
            _ => Ok(Self::Query(sql.to_owned())),
        }
    }

    /// The tag with which its success is reported, if it returns no rows.
    pub(super) fn tag(&self) -> &'static str {
        match self {
            Self::Begin(_) => "BEGIN",
            Self::SetIsolation(_) => "SET",
            Self::Commit => "COMMIT",
            Self::Rollback | Self::RollbackTo => "ROLLBACK",
            Self::Savepoint => "SAVEPOINT",
            Self::Release => "RELEASE",
            Self::Set { value: Some(_), .. } => "SET",
            Self::Set { value: None, .. } | Self::ResetAll => "RESET",
            Self::Show(_) => "SHOW",
            Self::DiscardAll => "DISCARD ALL",
            Self::Deallocate(None) => "DEALLOCATE ALL",
            Self::Deallocate(Some(_)) => "DEALLOCATE",
            Self::Declare { .. } => "DECLARE CURSOR",
            Self::Fetch { skip: false, .. } => "FETCH",
            Self::Fetch { skip: true, .. } => "MOVE",
            Self::Close(None) => "CLOSE CURSOR ALL",
            Self::Close(Some(_)) => "CLOSE CURSOR",
            Self::Copy { .. } => "COPY",
            Self::Nothing(tag) => tag,
            Self::Query(_) => "SELECT",
        }
    }
}

/// These statements are decided by their first words; the query inside is taken from the text.
const WORDS_MAX: usize = 64;

/// The words of a statement that have not been read yet.
#[derive(Clone, Copy)]
struct Words<'a> {
    sql: &'a str,
    tokens: &'a [Placed],
    at: usize,
}

impl Words<'_> {
    /// The statement that begins with this word.
    fn after(mut self, first: &str) -> Result<Command> {
        self.at = 1;
        Ok(match first {
            "begin" | "start" => Command::Begin(self.find_isolation()?),
            "commit" | "end" => Command::Commit,
            "abort" => Command::Rollback,
            "rollback" => match self.find("to") {
                true => Command::RollbackTo,
                false => Command::Rollback,
            },
            "savepoint" => Command::Savepoint,
            "release" => Command::Release,
            "set" => return self.set(),
            "reset" => match self.name()? {
                name if name == "all" => Command::ResetAll,
                name => Command::Set { name: self.setting(name), value: None },
            },
            "show" => return self.show(),
            "discard" => match self.name()?.as_str() {
                "all" => Command::DiscardAll,
                _ => Command::Nothing("DISCARD"),
            },
            "deallocate" => {
                let _ = self.take("prepare");
                Command::Deallocate(Some(self.name()?).filter(|name| name != "all"))
            }
            "declare" => return self.declare(),
            "fetch" => return self.fetch(false),
            "move" => return self.fetch(true),
            "close" => Command::Close(Some(self.name()?).filter(|name| name != "all")),
            "copy" => return self.copy(),
            "unlisten" => Command::Nothing("UNLISTEN"),
            "listen" | "notify" | "lock" => {
                return Err(unsupported(format!("`{}`", first.to_uppercase())));
            }
            _ => Command::Query(self.sql.to_owned()),
        })
    }

    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.at).map(|(token, ..)| token)
    }

    /// Moves on if this keyword comes next.
    fn take(&mut self, keyword: &str) -> bool {
        let found = self.peek().is_some_and(|token| token.is(keyword));
        self.at += usize::from(found);
        found
    }

    fn find(&self, keyword: &str) -> bool {
        self.tokens[self.at..].iter().any(|(token, ..)| token.is(keyword))
    }

    fn name(&mut self) -> Result<String> {
        let name = self.peek().and_then(Token::name).map(str::to_owned).ok_or_else(|| self.incomplete("a name"))?;
        self.at += 1;
        Ok(name)
    }

    fn incomplete(&self, expected: &str) -> MeshError {
        let found = match self.tokens.get(self.at) {
            Some((_, begin, end)) => format!("`{}`", &self.sql[*begin..*end]),
            None => "the end".to_owned(),
        };
        MeshError::new(ErrorCode::Syntax, format!("expected {expected}, found {found}"))
    }

    /// The text from the next word on.
    fn rest(&self) -> &str {
        self.tokens.get(self.at).map_or("", |(_, begin, _)| &self.sql[*begin..])
    }

    /// The isolation level among the modes of a transaction.
    fn find_isolation(&self) -> Result<Option<Isolation>> {
        if self.find("serializable") {
            return Err(unsupported("an isolation level above REPEATABLE READ"));
        }
        let level = if self.find("repeatable") { Isolation::RepeatableRead } else { Isolation::ReadCommitted };
        Ok(self.find("isolation").then_some(level))
    }

    /// `transaction isolation level` and `time zone` are settings of two or three words.
    fn setting(&mut self, first: String) -> String {
        match first.as_str() {
            "time" if self.take("zone") => "timezone".to_owned(),
            "transaction" if self.take("isolation") => {
                let _ = self.take("level");
                "transaction_isolation".to_owned()
            }
            "session" if self.take("authorization") => "session_authorization".to_owned(),
            _ => first,
        }
    }

    fn set(mut self) -> Result<Command> {
        let _ = self.take("session") || self.take("local");
        let is_default = self.take("characteristics");
        if is_default || self.peek().is_some_and(|token| token.is("transaction")) {
            return Ok(match self.find_isolation()? {
                Some(level) if is_default => {
                    Command::Set { name: DEFAULT_ISOLATION.to_owned(), value: Some(level.as_str().to_owned()) }
                }
                Some(level) => Command::SetIsolation(level),
                None => Command::Nothing("SET"),
            });
        }
        let first = self.name()?;
        let name = match self.setting(first) {
            name if name == "names" => "client_encoding".to_owned(),
            name => name,
        };
        if !self.take("to") && self.peek() == Some(&Token::Symbol('=')) {
            self.at += 1;
        }
        let mut value = String::new();
        for (token, ..) in &self.tokens[self.at..] {
            match token {
                Token::Word(text) | Token::Name(text) | Token::Text(text) => value.push_str(text),
                Token::Symbol(',') => value.push_str(", "),
                Token::Symbol(sign @ ('-' | '+' | ':')) => value.push(*sign),
                Token::Symbol(_) => return Err(self.incomplete("a value")),
            }
        }
        match self.peek() {
            None => Err(self.incomplete("a value")),
            Some(token) if token.is("default") => Ok(Command::Set { name, value: None }),
            Some(_) => Ok(Command::Set { name, value: Some(value) }),
        }
    }

    /// `SHOW name`; `SHOW TABLES` and the like are for the coordinator.
    fn show(mut self) -> Result<Command> {
        let first = self.name()?;
        let name = self.setting(first);
        Ok(match self.peek() {
            None if !LISTS.contains(&name.as_str()) => Command::Show(name),
            _ => Command::Query(self.sql.to_owned()),
        })
    }

    fn declare(mut self) -> Result<Command> {
        let (cursor, mut hold, mut binary) = (self.name()?, false, false);
        loop {
            let word = self.peek().and_then(Token::name).unwrap_or_default().to_owned();
            self.at += 1;
            match word.as_str() {
                "binary" => binary = true,
                "hold" => hold = !self.tokens[..self.at - 1].last().is_some_and(|(token, ..)| token.is("without")),
                "no" | "scroll" | "insensitive" | "asensitive" | "cursor" | "with" | "without" => {}
                "for" => break,
                _ => {
                    self.at -= 1;
                    return Err(self.incomplete("FOR"));
                }
            }
        }
        Ok(Command::Declare { cursor, query: self.rest().to_owned(), hold, binary })
    }

    /// `FETCH [FORWARD] [n | ALL | NEXT] [FROM | IN] cursor`.
    fn fetch(mut self, skip: bool) -> Result<Command> {
        let mut count = Some(1);
        let _ = self.take("forward") || self.take("next");
        match self.peek() {
            Some(Token::Word(word)) if word == "all" => {
                (count, self.at) = (None, self.at + 1);
            }
            Some(Token::Word(word)) if word.starts_with(|c: char| c.is_ascii_digit()) => {
                count = Some(word.parse().map_err(|_| self.incomplete("a number"))?);
                self.at += 1;
            }
            Some(Token::Symbol('-')) => return Err(unsupported("a cursor that goes back")),
            Some(token)
                if ["backward", "prior", "first", "last", "absolute", "relative"].iter().any(|w| token.is(w)) =>
            {
                return Err(unsupported("a cursor that goes elsewhere than forward"));
            }
            _ => {}
        }
        let _ = self.take("from") || self.take("in");
        Ok(Command::Fetch { cursor: self.name()?, count, skip })
    }

    /// `COPY (query) TO STDOUT` or `COPY table (columns) TO STDOUT`, with options.
    fn copy(self) -> Result<Command> {
        let tokens: Vec<Placed> = Tokens::of(self.sql).collect();
        let mut words = Words { sql: self.sql, tokens: &tokens, at: 1 };
        let (mut depth, mut to) = (0, None);
        for (at, (token, ..)) in tokens.iter().enumerate().skip(1) {
            match token {
                Token::Symbol('(') => depth += 1,
                Token::Symbol(')') => depth -= 1,
                token if depth == 0 && token.is("from") => {
                    return Err(MeshError::new(ErrorCode::ReadOnly, "`COPY ... FROM` is not a query"));
                }
                token if depth == 0 && token.is("to") => {
                    to = Some(at);
                    break;
                }
                _ => {}
            }
        }
        let Some(to) = to.filter(|to| *to > 1) else { return Err(words.incomplete("a query and TO STDOUT")) };
        let what = &self.sql[tokens[1].1..tokens[to - 1].2];
        words.at = to + 1;
        if !words.take("stdout") {
            return Err(unsupported("COPY to anything but STDOUT"));
        }
        let query = match what.strip_prefix('(') {
            Some(query) => query.strip_suffix(')').unwrap_or(query).to_owned(),
            None => match what.split_once('(') {
                Some((table, columns)) => {
                    format!("SELECT {} FROM {}", columns.trim_end().trim_end_matches(')'), table.trim())
                }
                None => format!("SELECT * FROM {what}"),
            },
        };
        let options: Vec<Token> = tokens[words.at..].iter().map(|(token, ..)| token.clone()).collect();
        Ok(Command::Copy { query, format: CopyFormat::of(&options)? })
    }
}

fn unsupported(what: impl std::fmt::Display) -> MeshError {
    MeshError::new(ErrorCode::Unsupported, format!("{what} is not supported"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn set(name: &str, value: &str) -> Command {
        Command::Set { name: name.into(), value: Some(value.into()) }
    }

    fn fetch(cursor: &str, count: Option<u64>) -> Command {
        Command::Fetch { cursor: cursor.into(), count, skip: false }
    }

    #[test]
    fn what_clients_send_is_understood() {
        let declare = |hold, binary| Command::Declare { cursor: "c".into(), query: "SELECT 1".into(), hold, binary };
        let cases = [
            ("begin", Command::Begin(None)),
            ("BEGIN READ ONLY", Command::Begin(None)),
            ("START TRANSACTION ISOLATION LEVEL READ COMMITTED", Command::Begin(Some(Isolation::ReadCommitted))),
            ("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", Command::Begin(Some(Isolation::RepeatableRead))),
            ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", Command::SetIsolation(Isolation::RepeatableRead)),
            ("END", Command::Commit),
            ("ROLLBACK TO SAVEPOINT x", Command::RollbackTo),
            ("RELEASE \"_pg3_1\"", Command::Release),
            ("SET extra_float_digits = 3", set("extra_float_digits", "3")),
            ("SET SESSION datestyle TO 'ISO'", set("datestyle", "ISO")),
            ("set search_path to \"A b\", public", set("search_path", "A b, public")),
            ("SET TIME ZONE 'UTC'", set("timezone", "UTC")),
            ("SET NAMES 'UTF8'", set("client_encoding", "UTF8")),
            ("SET statement_timeout = -1", set("statement_timeout", "-1")),
            ("SET a TO DEFAULT", Command::Set { name: "a".into(), value: None }),
            ("RESET ALL", Command::ResetAll),
            ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", Command::Nothing("SET")),
            ("SHOW TRANSACTION ISOLATION LEVEL", Command::Show("transaction_isolation".into())),
            ("SHOW TABLES", Command::Query("SHOW TABLES".into())),
            ("DEALLOCATE PREPARE ALL", Command::Deallocate(None)),
            ("DECLARE c CURSOR FOR SELECT 1", declare(false, false)),
            ("declare \"c\" binary no scroll cursor with hold for SELECT 1", declare(true, true)),
            ("FETCH FORWARD ALL FROM \"c\"", fetch("c", None)),
            ("fetch 2 in c", fetch("c", Some(2))),
            ("FETCH c", fetch("c", Some(1))),
            ("CLOSE ALL", Command::Close(None)),
            ("WITH x AS (SELECT 1) SELECT * FROM x", Command::Query("WITH x AS (SELECT 1) SELECT * FROM x".into())),
            ("(SELECT 1)", Command::Query("(SELECT 1)".into())),
        ];
        for (sql, command) in cases {
            assert_eq!(Command::of(sql).unwrap(), command, "{sql}");
        }
    }

    #[test]
    fn copy_takes_a_query_or_a_table() {
        let query = |sql: &str| match Command::of(sql) {
            Ok(Command::Copy { query, .. }) => query,
            other => format!("{other:?}"),
        };
        assert_eq!(query("COPY (SELECT a FROM t WHERE b = ')' ) TO STDOUT"), "SELECT a FROM t WHERE b = ')' ");
        assert_eq!(query("copy s.t to stdout with (format csv)"), "SELECT * FROM s.t");
        assert_eq!(query("COPY t (a, \"B\") TO STDOUT"), "SELECT a, \"B\" FROM t");
    }

    #[test]
    fn what_is_not_offered_is_refused() {
        let cases = [
            ("BEGIN ISOLATION LEVEL SERIALIZABLE", ErrorCode::Unsupported),
            ("SET x =", ErrorCode::Syntax),
            ("FETCH BACKWARD 2 FROM c", ErrorCode::Unsupported),
            ("FETCH -2 FROM c", ErrorCode::Unsupported),
            ("COPY t FROM STDIN", ErrorCode::ReadOnly),
            ("COPY t TO '/tmp/x'", ErrorCode::Unsupported),
            ("COPY t", ErrorCode::Syntax),
            ("LISTEN x", ErrorCode::Unsupported),
        ];
        for (sql, code) in cases {
            assert_eq!(Command::of(sql).unwrap_err().code, code, "{sql}");
        }
    }
}
