//! How the audit log names a management call.

use std::fmt::Display;

/// The name of a call, and of the thing that it acts on. Neither may contain a secret or a literal of a statement.
pub(crate) struct AuditSubject {
    /// The kind of call, such as `drop view`.
    pub call: &'static str,
    /// The target of the call, such as the view's name. It is empty if the call has none.
    pub what: String,
}

impl AuditSubject {
    pub(crate) fn new(call: &'static str, what: impl Display) -> Self {
        Self { call, what: what.to_string() }
    }
}
