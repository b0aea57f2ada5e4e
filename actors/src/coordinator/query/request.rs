//! A statement as its caller hands it over, before it has an id.

use std::time::Duration;

use arrow::array::RecordBatch;
use greylag_protocol::statement::Session;

use super::agreed::Agreed;
use crate::{audit::Admission, coordinator::jobs::access::AccessSlot, roles::drain::Busy};

/// A statement as its caller hands it over.
pub struct StatementRequest {
    pub session: Session,
    pub sql: String,
    pub parameters: Option<RecordBatch>,
    pub timeout: Duration,
    /// Where the decision is kept, for a result that outlives the call.
    pub access: Option<AccessSlot>,
    pub busy: Busy,
    /// Room for the record of a statement that is run. `None` for one that is only described.
    pub admission: Option<Admission>,
    /// Set if it is run for another coordinator.
    pub moved: Option<Agreed>,
}
