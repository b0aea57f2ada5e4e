//! Repair: has the node's model correct a statement that cannot be planned. The failed statement has ended by then, so
//! it holds no permit while the model works. The correction is a statement of its own, with all steps and its own
//! record.
//!
//! INVARIANT: a correction is never corrected, never a command, and never runs after a denial.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    repair::{ModelTask, RepairMode},
    statement::Session,
};
use tokio::time::Instant;

use super::Service;
use crate::{coordinator::repair_mode::is_wanted, disclosure::FORBIDDEN_COLUMN};

/// Errors that another text may avoid.
const REPAIRABLE: [ErrorCode; 6] = [
    ErrorCode::Syntax,
    ErrorCode::UnknownTable,
    ErrorCode::UnknownColumn,
    ErrorCode::InvalidStatement,
    ErrorCode::Unsupported,
    ErrorCode::AmbiguousTable,
];

/// What may run in place of a failed statement.
pub(super) struct Correction {
    pub session: Session,
    pub sql: String,
    cause: MeshError,
}

impl Correction {
    /// The caller gets the error of its own statement.
    pub(super) fn explain_failure(self, failure: &MeshError) -> MeshError {
        let message = format!("{}; a model's correction has failed too ({})", self.cause.message, failure.code);
        MeshError { message, ..self.cause }
    }
}

/// Returns the error again, with a suggestion if there is one that can be planned, unless the correction is to run.
pub(super) async fn correct(service: &Service, session: &Session, sql: &str, cause: MeshError) -> Result<Correction> {
    if !is_wanted(session) || !REPAIRABLE.contains(&cause.code) || cause.message.contains(FORBIDDEN_COLUMN) {
        return Err(cause);
    }
    let Some(repairer) = service.statements.ctx.repairer.get() else { return Err(cause) };
    let began = Instant::now();
    let sql = match repairer.correct(service, session, sql, &cause).await {
        Ok(Some(sql)) => sql,
        Ok(None) => return Err(cause),
        Err(error) => {
            tracing::info!(code = %error.code, "the model has not corrected a statement");
            let message = format!("{}; no correction ({error})", cause.message);
            return Err(if session.options.repair == RepairMode::Run { MeshError { message, ..cause } } else { cause });
        }
    };
    // An unknown table may be a denial that the principal must not learn of, so both are treated alike.
    let is_to_run = session.options.repair == RepairMode::Run && cause.code != ErrorCode::UnknownTable;
    let mut session = session.for_own_statements();
    session.options.written_by = Some(ModelTask::Repair(began.elapsed()));
    session.options.described = None;
    if is_to_run {
        return Ok(Correction { session, sql, cause });
    }
    match service.statements.plan(&session, &sql, None).await {
        Ok(_) => Err(MeshError { message: format!("{}; a model suggests: {sql}", cause.message), ..cause }),
        Err(_) => Err(cause),
    }
}
