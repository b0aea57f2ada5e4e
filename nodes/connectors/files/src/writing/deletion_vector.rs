//! The deletion vector of a written file: the positions of its rows that no longer belong to the table.
//!
//! Only followed tables get them. The mesh stores them inline, so that they need no files and no cleaning of their own.

use arrow::{
    array::{Array, AsArray, StructArray},
    buffer::BooleanBuffer,
    datatypes::{Int32Type, Int64Type},
};
use async_trait::async_trait;
use datafusion::error::Result as DataFusionResult;
use greylag_protocol::{MeshError, Result};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::errors::report_encoding_failure;
use crate::parquet_files::{
    ColumnReader, Deletes, RowGroup,
    positions::{mark_all_live, mark_deleted},
};

const INLINE: &str = "i";
/// The bytes with which Delta's portable form of a bitmap begins.
const MAGIC: [u8; 4] = 1_681_511_377_u32.to_le_bytes();
/// Z85 encodes whole groups of so many bytes.
const GROUP_BYTES: usize = 4;

/// The descriptor of a vector, as the log has it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeletionVector {
    storage_type: String,
    path_or_inline_dv: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<i32>,
    size_in_bytes: i32,
    pub cardinality: u64,
}

impl DeletionVector {
    pub(super) fn encode(positions: &RoaringTreemap) -> Result<Self> {
        let mut bytes = MAGIC.to_vec();
        positions.serialize_into(&mut bytes).map_err(report_encoding_failure)?;
        let size_in_bytes = i32::try_from(bytes.len()).map_err(report_encoding_failure)?;
        bytes.resize(bytes.len().next_multiple_of(GROUP_BYTES), 0);
        Ok(Self {
            storage_type: INLINE.to_owned(),
            path_or_inline_dv: z85::encode(bytes),
            offset: None,
            size_in_bytes,
            cardinality: positions.len(),
        })
    }

    /// Reads one of the descriptors that the kernel has listed. It is `None` if they have an unknown form.
    pub(super) fn read(listed: &StructArray, row: usize) -> Option<Self> {
        let read_text = |name: &str| Some(listed.column_by_name(name)?.as_string_opt::<i32>()?.value(row).to_owned());
        let find_numbers = |name: &str| listed.column_by_name(name)?.as_primitive_opt::<Int32Type>();
        let offsets = find_numbers("offset")?;
        let cardinalities = listed.column_by_name("cardinality")?.as_primitive_opt::<Int64Type>()?;
        Some(Self {
            storage_type: read_text("storageType")?,
            path_or_inline_dv: read_text("pathOrInlineDv")?,
            offset: offsets.is_valid(row).then(|| offsets.value(row)),
            size_in_bytes: find_numbers("sizeInBytes")?.value(row),
            cardinality: u64::try_from(cardinalities.value(row)).ok()?,
        })
    }

    /// Fails with GL3003 for a vector in a file, which only other programs write. A full refresh does not need it.
    pub(super) fn decode(&self) -> Result<RoaringTreemap> {
        let bytes = z85::decode(&self.path_or_inline_dv).ok().filter(|_| self.storage_type == INLINE);
        let positions = bytes.and_then(|bytes| RoaringTreemap::deserialize_from(bytes.strip_prefix(&MAGIC)?).ok());
        positions
            .filter(|positions| positions.len() == self.cardinality)
            .ok_or_else(|| MeshError::source_refused("a deletion vector is damaged, or another program has written it"))
    }
}

/// The deleted rows of a file in a staged version, for a scan of that version.
#[derive(Debug)]
pub(super) struct DeletedRows(pub RoaringTreemap);

#[async_trait]
impl Deletes for DeletedRows {
    async fn find_live_rows(&self, group: &RowGroup, _: &dyn ColumnReader) -> DataFusionResult<BooleanBuffer> {
        let mut live = mark_all_live(group);
        mark_deleted(&mut live, group, &self.0);
        Ok(live.finish())
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_vector_of_any_length_keeps_its_positions_in_whole_groups() {
        for count in [1, 2, 3, 4, 5_000, 70_000] {
            let positions: RoaringTreemap = (0..count).map(|number| number * 3).collect();
            let vector = DeletionVector::encode(&positions).unwrap();
            assert_eq!(vector.path_or_inline_dv.len(), (vector.size_in_bytes as usize).div_ceil(4) * 5);
            assert_eq!(vector.decode().unwrap(), positions);
            assert!(DeletionVector { cardinality: count + 1, ..vector.clone() }.decode().is_err());
            assert!(DeletionVector { storage_type: "u".to_owned(), ..vector }.decode().is_err());
        }
    }
}
