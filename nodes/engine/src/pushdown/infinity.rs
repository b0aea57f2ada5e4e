//! Protects a plan from infinite dates once it is known whether it reads dates from PostgreSQL.

use datafusion::common::Result;

use super::{Cut, find_capabilities};
use crate::analyzer::infinity::{is_date, protect_plan};

/// Protects what the sources have left to do.
pub(crate) fn protect_cut(cut: Cut) -> Result<Cut> {
    let scans = cut.scans.iter().filter(|scan| find_capabilities(scan.dialect).has_infinite_dates());
    let reads_dates = !cut.plan.inputs().is_empty()
        && scans.flat_map(|scan| scan.wire.flattened_fields()).any(|field| is_date(field.data_type()));
    Ok(if reads_dates { Cut { plan: protect_plan(cut.plan)?, ..cut } } else { cut })
}
