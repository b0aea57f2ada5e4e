//! What two coordinators compare before one of them runs a statement for the other.

use greylag_protocol::{QueryId, messages::control::TableName, obligation::TableObligation, schema::WireSchema};
use serde::{Deserialize, Serialize};

use super::prepared::Prepared;

/// What both coordinators must have decided and planned alike.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreed {
    pub query: QueryId,
    tables: Vec<TableName>,
    obligations: Vec<TableObligation>,
    columns: WireSchema,
    /// The versions that the client's coordinator has pinned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) versions: Vec<(TableName, String)>,
    /// The pool that has admitted the statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pool: Option<String>,
}

impl Agreed {
    pub(super) fn new(prepared: &Prepared, versions: Vec<(TableName, String)>, pool: Option<&str>) -> Self {
        Self {
            query: prepared.grant.query(),
            tables: prepared.grant.tables().to_vec(),
            obligations: prepared.grant.obligations().to_vec(),
            columns: WireSchema(prepared.plan.schema()),
            versions,
            pool: pool.map(str::to_owned),
        }
    }
}
