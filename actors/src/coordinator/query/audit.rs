//! The audit's part in a running statement. Room for its record is taken before anything is done for it, and
//! [`Query::finish`] hands the record in, whatever became of it. In strict mode another record is durable before the
//! first row leaves.

use std::sync::Arc;

use greylag_config::AuditMode;
use greylag_governance::audit::{AuditRecord, Began};
use greylag_protocol::Result;

use super::{
    findings::{Findings, facts},
    shape::shape,
    state::Query,
};
use crate::audit::UnderWay;

/// The action of a statement that has not been parsed yet.
const UNREAD: &str = "unread";

/// Notes that the statement is about to be parsed, since parsing it may be what ends the node.
/// The note stands until the record is handed in, and until its threads stand still.
pub fn under_way(query: &Query) -> Result<Arc<UnderWay>> {
    let began = || {
        let mut facts = facts(query.ctx(), query.id, &query.session, &Findings::default());
        facts.action = UNREAD.to_owned();
        facts.statement = format!("({} bytes) {}", query.sql.len(), shape(&query.sql));
        Began { at_unix_ms: query.ctx().environment.clock.unix_ms(), facts, cut: false }
    };
    Ok(Arc::new(query.ctx().audit.begins(began)?))
}

/// In strict mode no row leaves before it is written who gets it.
pub async fn begin(query: &Query) -> Result<()> {
    let ctx = query.ctx();
    if ctx.audit.mode() != AuditMode::Strict {
        return Ok(());
    }
    let at_unix_ms = ctx.environment.clock.unix_ms();
    let facts = facts(ctx, query.id, &query.session, &query.findings.lock());
    ctx.audit.record_durably(AuditRecord::Began(Box::new(Began { at_unix_ms, facts, cut: false }))).await
}
