//! The statements that the gateway answers itself: transactions, settings, cursors, `COPY ... TO STDOUT`. They are about
//! a client's connection, of which the rest of the mesh knows nothing.

use greylag_protocol::{
    Result,
    sql::{Command, Handler},
};

/// A command of the connection, or a [`Command::Query`] for the coordinator.
pub(super) fn parse_command(sql: &str) -> Result<Command> {
    Ok(Command::parse(sql, Handler::Connection)?.unwrap_or_else(|| Command::Query(sql.to_owned())))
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
