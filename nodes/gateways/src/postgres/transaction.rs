//! The transaction that a client believes to be in. It decides when writes are committed, when cursors and
//! snapshots end, and that nothing runs after an error until the client has noticed it.

use greylag_protocol::{ErrorCode, MeshError, Result, sql::Command};
use pgwire::messages::response::TransactionStatus;

use super::command::get_tag;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Transaction {
    #[default]
    None,
    Open,
    Failed,
}

impl Transaction {
    pub(super) fn status(self) -> TransactionStatus {
        match self {
            Self::None => TransactionStatus::Idle,
            Self::Open => TransactionStatus::Transaction,
            Self::Failed => TransactionStatus::Error,
        }
    }

    /// GL1010 for a statement that cannot run after an error.
    pub(super) fn check(self, command: &Command) -> Result<()> {
        match command {
            Command::Commit | Command::Rollback | Command::RollbackTo => Ok(()),
            _ if self == Self::Failed => Err(MeshError::new(
                ErrorCode::TransactionFailed,
                "the transaction has failed: statements are ignored until it ends",
            )),
            _ => Ok(()),
        }
    }

    /// The state after an error.
    pub(super) fn failed(self) -> Self {
        if self == Self::None { Self::None } else { Self::Failed }
    }

    /// Changes the state, and returns the tag to report. `COMMIT` of a failed transaction is a rollback.
    pub(super) fn apply(&mut self, command: &Command) -> &'static str {
        let before = *self;
        match command {
            Command::Begin(_) if before == Self::None => *self = Self::Open,
            Command::RollbackTo if before == Self::Failed => *self = Self::Open,
            Command::Commit | Command::Rollback => *self = Self::None,
            _ => {}
        }
        if before == Self::Failed && *command == Command::Commit { "ROLLBACK" } else { get_tag(command) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn nothing_runs_between_an_error_and_the_end_of_its_transaction() {
        let query = Command::Query("SELECT 1".into());
        let mut transaction = Transaction::default();
        assert_eq!(transaction.failed(), Transaction::None);
        transaction.apply(&Command::Begin(None));
        transaction = transaction.failed();
        assert_eq!(transaction.check(&query).unwrap_err().code, ErrorCode::TransactionFailed);
        transaction.check(&Command::Commit).unwrap();
        assert_eq!(transaction.apply(&Command::Commit), "ROLLBACK");
        assert!(transaction == Transaction::None && transaction.check(&query).is_ok());
    }
}
