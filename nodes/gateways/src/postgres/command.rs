//! The statements that the gateway answers itself: transactions, settings, cursors, `COPY ... TO STDOUT`. They are about
//! a client's connection, of which the rest of the mesh knows nothing.

use greylag_protocol::{
    Result,
    sql::{Command, Handler, Tokens, USER_SETTINGS, writes::is_write},
};

/// PostgreSQL cuts longer names too.
const NAME_CHARACTERS_MAX: usize = 63;

/// A command of the connection, or a [`Command::Query`] for the coordinator.
pub(super) fn parse_command(sql: &str) -> Result<Command> {
    if is_write(sql) {
        return Ok(Command::Query(sql.to_owned()));
    }
    Ok(Command::parse(sql, Handler::Connection)?.unwrap_or_else(|| Command::Query(sql.to_owned())))
}

/// The last words of a command about the transaction, which [`Command`] does not keep.
#[derive(Debug, Default)]
pub(super) struct Ending {
    pub(super) savepoint: String,
    /// Whether it ends with `AND CHAIN`, and so begins the next transaction.
    pub(super) chains: bool,
    /// Whether it has `READ ONLY` or `READ WRITE` among its modes, and which.
    pub(super) is_read_only: Option<bool>,
    /// Whether these modes are for later transactions, as in `SET SESSION CHARACTERISTICS`.
    pub(super) is_default: bool,
    /// Whether it is a `DISCARD` that covers temporary tables.
    pub(super) drops_temporary: bool,
}

impl Ending {
    pub(super) fn read(command: &Command, sql: &str) -> Self {
        match command {
            Command::Savepoint | Command::Release | Command::RollbackTo => {
                let name = list_words(sql).last().unwrap_or_default();
                Self { savepoint: name.chars().take(NAME_CHARACTERS_MAX).collect(), ..Self::default() }
            }
            Command::Commit | Command::Rollback => {
                let chains = list_words(sql).skip_while(|word| word != "and").eq(["and", "chain"]);
                Self { chains, ..Self::default() }
            }
            Command::DiscardAll | Command::Nothing("DISCARD") => {
                let drops_temporary = list_words(sql).any(|word| ["all", "temp", "temporary"].contains(&word.as_str()));
                Self { drops_temporary, ..Self::default() }
            }
            Command::Begin(_) | Command::SetIsolation(_) | Command::Nothing(_) | Command::Set { .. } => {
                let words: Vec<String> = list_words(sql).collect();
                let has_mode = |mode: &str| words.windows(2).any(|pair| pair == ["read", mode]);
                let is_read_only = (has_mode("only") || has_mode("write")).then(|| has_mode("only"));
                Self { is_read_only, is_default: words.iter().any(|word| word == "characteristics"), ..Self::default() }
            }
            _ => Self::default(),
        }
    }
}

/// Whether a text begins like a command that sets the user.
pub(super) fn is_about_user(sql: &str) -> bool {
    let mut words = list_words(sql).map(|word| word.to_lowercase()).filter(|word| word != "session" && word != "local");
    words.next().is_some_and(|first| first == "set")
        && words.next().is_some_and(|name| name == "authorization" || USER_SETTINGS.contains(&name.as_str()))
}

fn list_words(sql: &str) -> impl Iterator<Item = String> {
    Tokens::of(sql).filter_map(|(token, ..)| token.name().map(str::to_owned))
}

/// The tag with which its success is reported, if it returns no rows.
pub(super) fn get_tag(command: &Command) -> &'static str {
    match command {
        Command::Begin(_) => "BEGIN",
        Command::SetIsolation(_) => "SET",
        Command::Commit => "COMMIT",
        Command::Rollback | Command::RollbackTo => "ROLLBACK",
        Command::Savepoint => "SAVEPOINT",
        Command::Release => "RELEASE",
        Command::Set { value: Some(_), .. } | Command::SetLocal { .. } => "SET",
        Command::Prepare { .. } => "PREPARE",
        Command::Set { value: None, .. } | Command::ResetAll => "RESET",
        Command::Show(_) => "SHOW",
        Command::DiscardAll => "DISCARD ALL",
        Command::Deallocate(None) => "DEALLOCATE ALL",
        Command::Deallocate(Some(_)) => "DEALLOCATE",
        Command::Declare { .. } => "DECLARE CURSOR",
        Command::Fetch { skip: false, .. } => "FETCH",
        Command::Fetch { skip: true, .. } => "MOVE",
        Command::Close(None) => "CLOSE CURSOR ALL",
        Command::Close(Some(_)) => "CLOSE CURSOR",
        Command::Copy { .. } => "COPY",
        Command::Nothing(tag) => tag,
        Command::Query(_) | Command::Execute { .. } | Command::List(_) | Command::Admin(_) => "SELECT",
    }
}
