//! The positions of the deleted rows of one data file, as deletion vectors and position delete files list them.

use arrow::array::BooleanBufferBuilder;
use datafusion::{error::Result, execution::memory_pool::MemoryReservation};
use roaring::RoaringTreemap;

use super::{ColumnReader, RowGroup};

/// A deletion vector that is charged to its scan.
#[derive(Debug)]
pub(crate) struct Vector {
    pub positions: RoaringTreemap,
    _charged: MemoryReservation,
}

impl Vector {
    pub(crate) fn new(positions: RoaringTreemap, reader: &dyn ColumnReader) -> Result<Self> {
        let charged = reader.reserve("a deletion vector");
        charged.try_grow(positions.serialized_size())?;
        Ok(Self { positions, _charged: charged })
    }
}

/// Returns a set bit for each row of the group.
pub(crate) fn mark_all_live(group: &RowGroup) -> BooleanBufferBuilder {
    let mut live = BooleanBufferBuilder::new(group.count_rows());
    live.append_n(group.count_rows(), true);
    live
}

/// Clears the bits of the group's rows that have one of these positions in the file.
pub(crate) fn mark_deleted(live: &mut BooleanBufferBuilder, group: &RowGroup, positions: &RoaringTreemap) {
    let mut deleted = positions.iter();
    deleted.advance_to(group.rows.start);
    for position in deleted.take_while(|position| *position < group.rows.end) {
        live.set_bit((position - group.rows.start) as usize, false);
    }
}
