//! Every audit chain is whole and agrees with the others and with the Raft log, as `greylag audit verify` judges it.
//! The chain of a lost disk is gone.

use std::rc::Rc;

use greylag_governance::audit::{
    segment_files,
    verify::{Copy, Knowledge, verify},
};
use greylag_protocol::state::AuditHead;

use super::{Check, violate};
use crate::world::machine::Machine;

const NAME: &str = "audit-chain";

pub fn check_chains(machines: &[Rc<Machine>], heads: Vec<AuditHead>) -> Check {
    let written = machines.iter().filter(|machine| segment_files(&machine.audit).is_ok_and(|files| !files.is_empty()));
    let copies: Vec<_> =
        written.map(|machine| Copy { label: machine.spec.name.clone(), files: &machine.audit }).collect();
    match verify(&copies, &Knowledge { heads, copied_unix_ms: None }) {
        Ok(report) => report.findings.first().map_or(Ok(()), |finding| violate(NAME, finding.to_string())),
        Err(error) => violate(NAME, format!("a chain cannot be read: {error}")),
    }
}
