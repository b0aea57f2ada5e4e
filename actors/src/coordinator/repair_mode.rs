//! Whether a model is asked to correct the statements of a session. `service::repair` asks it.

use greylag_protocol::{
    repair::{ModelTask, RepairMode},
    statement::Session,
};

use crate::NodeCtx;

/// The literals of other dialects cannot be told reliably from the rest of a broken statement, and would be sent along.
pub fn is_wanted(session: &Session) -> bool {
    session.options.repair != RepairMode::Off && session.options.dialect.is_native()
}

/// The line about repair in `EXPLAIN`.
pub fn describe(ctx: &NodeCtx, session: &Session) -> &'static str {
    match (ctx.repairer.get(), session.options.written_by, session.options.repair) {
        (_, Some(ModelTask::Repair(_)), _) => "this statement is a model's correction",
        (None, ..) => "off: the node has no model for it",
        _ if !is_wanted(session) => "off for this session",
        (.., RepairMode::Run) => "if it could not be planned, a model's correction would run",
        _ => "if it could not be planned, a model would suggest a correction",
    }
}
