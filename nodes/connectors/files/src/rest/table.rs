//! One table of an API: its columns, from its first pages and option `types`, and its scan.

use std::{sync::Arc, time::Duration};

use arrow::{
    array::RecordBatch,
    compute::{filter_record_batch, kernels::cmp::eq},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use async_trait::async_trait;
use datafusion::common::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    api::Api,
    filters::{Listing, plan_listings},
    paging::Pager,
    settings::TableSettings,
};
use crate::{
    pieces::{Divisible, Piece, PieceTable, Scan, assemble_batch},
    table::Table,
    text::objects::{ObjectColumn, ObjectSample, convert_objects},
};

const COLUMNS_MAX: usize = 1_000;
/// Values of a page, with the NULLs of missing keys, which its bytes do not limit.
const CELLS_MAX: usize = 16 << 20;
/// Every coordinator asks for the schema each minute, which rate limits do not allow.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(900);

pub(super) struct RestTable {
    api: Arc<Api>,
    settings: Arc<TableSettings>,
    /// Samples add up, so a column stays when the first page no longer has its key.
    sample: tokio::sync::Mutex<Option<(Instant, ObjectSample)>>,
    /// Plans are kept with it.
    last_built: Mutex<Option<Arc<Table>>>,
}

impl RestTable {
    pub(super) fn new(api: &Arc<Api>, settings: TableSettings) -> Self {
        Self {
            api: api.clone(),
            settings: Arc::new(settings),
            sample: Default::default(),
            last_built: Mutex::default(),
        }
    }

    pub(super) async fn describe(&self) -> Result<Arc<Table>> {
        let mut known = self.sample.lock().await;
        let sample = match &mut *known {
            Some((taken, sample)) if taken.elapsed() > SAMPLE_AGE_MAX => {
                *taken = Instant::now();
                // Policies keep fitting the columns while the server fails.
                *sample = self.extend_sample(sample.clone()).await.unwrap_or_else(|_| sample.clone());
                sample
            }
            Some((_, sample)) => sample,
            none => &mut none.insert((Instant::now(), self.extend_sample(ObjectSample::default()).await?)).1,
        };
        self.build_table(&write_definition(&self.list_columns(sample)))
    }

    async fn extend_sample(&self, mut sample: ObjectSample) -> Result<ObjectSample> {
        let mut pager = Pager::new(self.api.clone(), self.settings.clone(), self.settings.url.clone());
        for _ in 0..self.settings.sample_pages {
            pager.read_page(|objects| sample.add_objects(objects)).await?;
        }
        let name = &self.settings.name;
        match self.list_columns(&sample).len() {
            0 => Err(MeshError::source_refused(format!(
                "`{name}` has no row that shows its columns; declare them in option `types`"
            ))),
            1..=COLUMNS_MAX => Ok(sample),
            _ => Err(MeshError::source_refused(format!(
                "`{name}` has more than {COLUMNS_MAX} columns; check option `rows`"
            ))),
        }
    }

    fn list_columns(&self, sample: &ObjectSample) -> Vec<ObjectColumn> {
        let mut columns = sample.list_columns();
        for (name, data_type) in &self.settings.types {
            let declare = |name: &str| ObjectColumn {
                name: name.to_owned(),
                data_type: data_type.clone(),
                is_json: false,
                is_inferred: false,
            };
            let alike = || columns.iter().position(|column| column.name.eq_ignore_ascii_case(name));
            match columns.iter().position(|column| column.name == *name).or_else(alike) {
                Some(at) => columns[at] = declare(&columns[at].name),
                None => columns.push(declare(name)),
            }
        }
        columns
    }

    pub(super) fn build_table(&self, definition: &str) -> Result<Arc<Table>> {
        let mut last = self.last_built.lock();
        if let Some(table) = last.as_ref().filter(|table| table.definition == definition) {
            return Ok(table.clone());
        }
        let changed = || MeshError::new(ErrorCode::TablesChanged, "the source was of another kind a moment ago");
        let columns = parse_definition(definition).ok_or_else(changed)?;
        let fields: Vec<_> =
            columns.iter().map(|column| Field::new(&column.name, column.data_type.clone(), true)).collect();
        let meanings: Vec<_> = columns.iter().map(ObjectColumn::find_meaning).collect();
        let schema = Arc::new(Schema::new(fields));
        let content = Arc::new(Pages { api: self.api.clone(), settings: self.settings.clone(), columns });
        let table = Table::new(Arc::new(PieceTable { schema: schema.clone(), content }), &schema, &meanings);
        Ok(last.insert(Arc::new(Table { definition: definition.to_owned(), ..table })).clone())
    }
}

fn write_definition(columns: &[ObjectColumn]) -> String {
    let columns = columns.iter().map(|column| {
        serde_json::json!([column.name, column.data_type.to_string(), column.is_json, column.is_inferred])
    });
    columns.collect::<serde_json::Value>().to_string()
}

fn parse_definition(text: &str) -> Option<Vec<ObjectColumn>> {
    let columns: Vec<(String, String, bool, bool)> = serde_json::from_str(text).ok()?;
    let parse = |(name, data_type, is_json, is_inferred): (_, String, _, _)| {
        Some(ObjectColumn { name, data_type: data_type.parse::<DataType>().ok()?, is_json, is_inferred })
    };
    columns.into_iter().map(parse).collect()
}

#[derive(Debug)]
struct Pages {
    api: Arc<Api>,
    settings: Arc<TableSettings>,
    columns: Vec<ObjectColumn>,
}

#[async_trait]
#[outline_futures]
impl Divisible for Pages {
    async fn list_pieces(self: Arc<Self>, scan: Scan<'_>) -> Result<Vec<Piece>> {
        let columns = scan.columns.iter().map(|at| self.columns[*at].clone()).collect();
        let wanted = Arc::new(Self { api: self.api.clone(), settings: self.settings.clone(), columns });
        let make_piece = |listing: Listing| -> Piece {
            let wanted = wanted.clone();
            let output = scan.output.clone();
            Arc::new(move |batch_rows| wanted.clone().read_listing(listing.clone(), output.clone(), batch_rows))
        };
        Ok(plan_listings(self.settings.url.clone(), &self.settings.filters, scan.conditions)
            .into_iter()
            .map(make_piece)
            .collect())
    }
}

impl Pages {
    fn read_listing(
        self: Arc<Self>,
        Listing { url, only }: Listing,
        output: SchemaRef,
        batch_rows: usize,
    ) -> BatchStream {
        let pager = Pager::new(self.api.clone(), self.settings.clone(), url);
        let pages = stream::try_unfold((pager, self, output), move |(mut pager, pages, output)| async move {
            let batches = pager.read_page(|objects| pages.convert_page(objects, &output, batch_rows)).await?;
            Ok::<_, MeshError>(batches.map(|batches| (stream::iter(batches).map(Ok), (pager, pages, output))))
        });
        let keep = move |batch: Result<RecordBatch>| match &only {
            Some((column, value)) => {
                keep_equal(&batch?, column, value).ok_or_else(|| MeshError::internal("a filter lacks its column"))
            }
            None => batch,
        };
        pages.try_flatten().map(keep).boxed()
    }

    fn convert_page(&self, objects: &[&str], output: &SchemaRef, batch_rows: usize) -> Result<Vec<RecordBatch>> {
        if objects.len() * self.columns.len() > CELLS_MAX {
            return Err(MeshError::source_refused(format!(
                "it has more than {CELLS_MAX} values; request smaller pages"
            )));
        }
        let name = &self.settings.name;
        let convert =
            |rows: &[&str]| assemble_batch(output, &convert_objects(name, rows, &self.columns)?, rows.len(), name);
        objects.chunks(batch_rows.max(1)).map(convert).collect()
    }
}

fn keep_equal(batch: &RecordBatch, column: &str, value: &ScalarValue) -> Option<RecordBatch> {
    filter_record_batch(batch, &eq(batch.column_by_name(column)?, &value.to_scalar().ok()?).ok()?).ok()
}
