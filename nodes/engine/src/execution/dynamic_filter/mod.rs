//! Dynamic filters: join keys travel to the sources. A hash join reads its build side completely before its probe side.
//! The keys that it has found by then are added to the SQL of the sub-queries below the probe side, so that a source
//! sends only rows that can match, and not a whole table.
//!
//! `attach` finds the sub-queries that can use the keys of a join, `required` reads the keys when such a sub-query is
//! opened, and `pushdown::SourceQuery` adds them to its SQL. Edges that read files get more keys, in the compact form
//! of `functions::key_set`; `build_keys` collects them. `received` reads the keys of a join in another stage.
//!
//! An edge that joins files itself passes integer keys to its own scans: `within_edge` finds these, and `keyed_scan`
//! and `remnants` drop the rows without one of the `join_keys`.
//!
//! DataFusion has such filters too, but finds their columns by name, which is wrong when both tables have an `id`.
//! `lineage` follows columns by position, and `exposure` stops where keys could cause an error. Keys pass no row filter
//! that the source does not check itself.
//!
//! INVARIANT: a source may return rows that do not match, since the join checks every row. It must return all rows that
//! do.

mod attach;
mod build_keys;
mod exposure;
mod join_keys;
mod keyed_scan;
mod lineage;
mod received;
mod remnants;
mod required;
mod within_edge;

use std::{collections::BTreeMap, sync::Arc};

use datafusion::{common::Result, physical_expr::expressions::DynamicFilterPhysicalExpr};

use self::build_keys::BuildKeys;
pub(crate) use attach::{JoinKey, attach, list_join_keys, origins, selects};
pub(crate) use build_keys::is_integer;
pub(crate) use lineage::find_joined_column;
pub(crate) use received::{RemoteKeys, summarize_keys};
pub(crate) use required::Required;
pub(crate) use within_edge::attach_within_edge;

/// What a join will require of the rows of one sub-query.
#[derive(Debug, Clone)]
pub(crate) struct KeyFilter {
    /// Is `true` until the join has read its build side.
    pub(crate) filter: Arc<DynamicFilterPhysicalExpr>,
    columns: Vec<JoinedColumn>,
}

#[derive(Debug, Clone)]
struct JoinedColumn {
    /// Position among the columns of the join's probe side.
    joined: usize,
    /// Position among the columns of the sub-query.
    scanned: usize,
    /// The keys, if there may be too many for a list.
    seen: Option<Arc<BuildKeys>>,
    /// How many values the key has in the table that it comes from.
    distinct: Option<u64>,
}

/// What all these joins require of the sub-query's columns, at this moment.
pub(crate) fn required(filters: &[KeyFilter]) -> Result<Required> {
    let mut all = Required::default();
    for KeyFilter { filter, columns } in filters {
        let Required::Columns(found) = Required::of(&filter.current()?)? else { return Ok(Required::NoRows) };
        let mut here = BTreeMap::new();
        for column in columns {
            let Some(mut keys) = found.get(&column.joined).cloned() else { continue };
            if keys.values.is_none() {
                keys.set = column.seen.as_ref().and_then(|seen| seen.set()).map(Arc::new);
            }
            keys.distinct = column.distinct;
            here.insert(column.scanned, keys);
        }
        all = all.and(Required::Columns(here));
    }
    Ok(all)
}
