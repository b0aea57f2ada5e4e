//! Reads the rows of one table of an API. A child table reads its parent first, and then has listings for each of the
//! parent's rows.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    compute::{filter_record_batch, kernels::cmp::eq},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::{Column, HashSet, ScalarValue},
    logical_expr::{Expr, lit},
};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_protocol::{MeshError, Result, statement::BatchStream};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    listings::{Listing, Planner, Supplied},
    paging::Pager,
    settings::TableSettings,
};
use crate::{
    fault::fault,
    pieces::{Piece, assemble_batch},
    text::objects::{ObjectColumn, convert_objects},
    web::Api,
};

/// Values of a page, with the NULLs of missing keys, which its bytes do not limit.
const CELLS_MAX: usize = 16 << 20;
/// The most rows of a parent for which a scan requests children.
const PARENTS_MAX: usize = 1_000_000;

/// A table of an API, as far as its options describe it.
#[derive(Debug)]
pub(super) struct Resource {
    pub api: Arc<Api>,
    pub settings: Arc<TableSettings>,
    pub parent: Option<Arc<Resource>>,
}

/// One scan of a table.
pub(super) struct Reading {
    resource: Arc<Resource>,
    columns: Vec<ObjectColumn>,
    output: SchemaRef,
    conditions: Vec<Expr>,
    /// The scan returns all columns, so it must not leave out a key that the sample has lacked.
    is_complete: bool,
}

impl Reading {
    pub(super) fn new(resource: &Arc<Resource>, columns: Vec<ObjectColumn>, conditions: Vec<Expr>) -> Self {
        let fields = columns.iter().map(|column| Field::new(&column.name, column.data_type.clone(), true));
        let output = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Self { resource: resource.clone(), columns, output, conditions, is_complete: false }
    }

    pub(super) fn require_all_keys(self, is_complete: bool) -> Self {
        Self { is_complete, ..self }
    }

    pub(super) fn get_planner(&self) -> Planner<'_> {
        Planner { table: &self.resource.settings, columns: &self.output, conditions: &self.conditions }
    }

    pub(super) fn list_pieces(self: Arc<Self>) -> Result<Vec<Piece>> {
        if let Some(parent) = &self.resource.parent {
            let parents = Arc::new(self.plan_parent(parent)).list_pieces()?;
            return Ok(vec![Arc::new(move |batch_rows| self.clone().read_children(parents.clone(), batch_rows))]);
        }
        let mut pieces: Vec<Piece> = Vec::new();
        for path in self.get_planner().list_paths()? {
            for listing in self.get_planner().plan(path)? {
                let reading = self.clone();
                pieces.push(Arc::new(move |batch_rows| reading.clone().read_listing(listing.clone(), batch_rows)));
            }
        }
        Ok(pieces)
    }

    /// Plans the scan of the parent's columns that the placeholders name, with the conditions on these. A column that
    /// this scan does not return is read as text.
    pub(super) fn plan_parent(&self, parent: &Arc<Resource>) -> Self {
        let mut columns = Vec::new();
        let mut conditions = Vec::new();
        for placeholder in &self.resource.settings.path.placeholders {
            let own = self.columns.iter().find(|column| column.name == placeholder.column);
            let name = &placeholder.parent_column;
            columns.push(ObjectColumn::declare(name, own.map_or(DataType::Utf8, |own| own.data_type.clone())));
            if let Some(values) = self.get_planner().list_values(&placeholder.column) {
                let values = values.into_iter().map(lit).collect();
                conditions.push(Expr::Column(Column::from_name(name)).in_list(values, false));
            }
        }
        Self::new(parent, columns, conditions)
    }

    /// Returns the values for the placeholders in each row of the parent's scan that has all of them and may match.
    pub(super) fn list_parent_paths(&self, parents: &RecordBatch) -> Result<Vec<Supplied>> {
        let placeholders = &self.resource.settings.path.placeholders;
        let mut paths = vec![Some(Supplied::new()); parents.num_rows()];
        for (placeholder, values) in placeholders.iter().zip(parents.columns()) {
            let allowed = self.get_planner().list_values(&placeholder.column).map(HashSet::<ScalarValue>::from_iter);
            for (row, path) in paths.iter_mut().enumerate() {
                let value = ScalarValue::try_from_array(values, row).map_err(fault)?;
                match path {
                    Some(path) if !value.is_null() && allowed.as_ref().is_none_or(|all| all.contains(&value)) => {
                        path.insert(placeholder.column.clone(), value);
                    }
                    _ => *path = None,
                }
            }
        }
        Ok(paths.into_iter().flatten().collect())
    }

    /// A parent that comes twice has its children requested once.
    fn read_children(self: Arc<Self>, parents: Vec<Piece>, batch_rows: usize) -> BatchStream {
        let planning = self.clone();
        let mut seen = HashSet::new();
        let listings = stream::iter(parents).flat_map(move |piece| piece(batch_rows)).map(move |batch| {
            let mut listings = Vec::new();
            for path in planning.list_parent_paths(&batch?)? {
                if seen.insert(xxh3_128(format!("{path:?}").as_bytes())) {
                    listings.extend(planning.get_planner().plan(path)?);
                }
            }
            if seen.len() > PARENTS_MAX {
                return Err(MeshError::source_refused(format!("a parent table has more than {PARENTS_MAX} rows")));
            }
            Ok(stream::iter(listings).map(Ok::<Listing, MeshError>))
        });
        listings
            .try_flatten()
            .map_ok(move |listing| self.clone().read_listing(listing, batch_rows))
            .try_flatten()
            .boxed()
    }

    pub(super) fn read_listing(self: Arc<Self>, listing: Listing, batch_rows: usize) -> BatchStream {
        let Resource { api, settings, .. } = self.resource.as_ref();
        let pager = Pager::new(api.clone(), settings.clone(), listing.call.clone());
        let pages = stream::try_unfold((pager, self, listing), move |(mut pager, reading, listing)| async move {
            let batches = pager.read_page(|objects| reading.convert_page(objects, &listing, batch_rows)).await?;
            Ok::<_, MeshError>(batches.map(|batches| (stream::iter(batches).map(Ok), (pager, reading, listing))))
        });
        pages.try_flatten().boxed()
    }

    fn convert_page(&self, objects: &[&str], listing: &Listing, batch_rows: usize) -> Result<Vec<RecordBatch>> {
        if objects.len() * self.columns.len() > CELLS_MAX {
            return Err(MeshError::source_refused(format!(
                "it has more than {CELLS_MAX} values; request smaller pages"
            )));
        }
        let name = &self.resource.settings.name;
        let mut arrays = convert_objects(name, objects, &self.columns, self.is_complete)?;
        for (ObjectColumn { name, .. }, values) in self.columns.iter().zip(&mut arrays) {
            if let Some(value) = listing.supplied.get(name) {
                *values = supply_value(name, value, values)?;
            } else if listing.filtered.contains(name) && !values.is_empty() && values.null_count() == values.len() {
                return Err(MeshError::source_refused(format!(
                    "its rows do not repeat the value of the filter `{name}`; move that to option `parameters`"
                )));
            }
        }
        let mut page = assemble_batch(&self.output, &arrays, objects.len(), name)?;
        if let Some((column, value)) = &listing.only {
            page = keep_equal(&page, column, value).ok_or_else(|| MeshError::internal("a filter lacks its column"))?;
        }
        let starts = (0..page.num_rows()).step_by(batch_rows.max(1));
        Ok(starts.map(|start| page.slice(start, batch_rows.max(1).min(page.num_rows() - start))).collect())
    }
}

/// Returns the value that was sent, for each row. A row that has a key of that name must not say otherwise.
fn supply_value(column: &str, value: &ScalarValue, own: &ArrayRef) -> Result<ArrayRef> {
    let sent = value.cast_to(own.data_type()).and_then(|value| value.to_array_of_size(own.len())).map_err(fault)?;
    if eq(&sent, own).is_ok_and(|is_equal| is_equal.false_count() == 0) {
        return Ok(sent);
    }
    Err(MeshError::source_refused(format!(
        "a row has another `{column}` than the one that was requested; give the parameter's column another name"
    )))
}

fn keep_equal(batch: &RecordBatch, column: &str, value: &ScalarValue) -> Option<RecordBatch> {
    filter_record_batch(batch, &eq(batch.column_by_name(column)?, &value.to_scalar().ok()?).ok()?).ok()
}
