//! One table of an API: its columns, from its first pages and its options.

use std::{sync::Arc, time::Duration};

use arrow::datatypes::{DataType, Field, Schema};
use async_trait::async_trait;
use futures::{FutureExt, future::BoxFuture};
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    sample::extend_sample,
    scan::{Reading, Resource},
    settings::TableSettings,
};
use crate::{
    pieces::{Divisible, Piece, PieceTable, Scan},
    table::Table,
    text::objects::{ObjectColumn, ObjectSample},
    web::Api,
};

const COLUMNS_MAX: usize = 1_000;
/// The planner is told that a column which can be sent has so many values, so that the keys of a join are worth sending.
const SENT_VALUES: u64 = 1 << 32;
/// Every coordinator asks for the schema each minute, which rate limits do not allow.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(900);

pub(super) struct RestTable {
    resource: Arc<Resource>,
    parent: Option<Arc<RestTable>>,
    /// Samples add up, so a column stays when the first page no longer has its key.
    sample: tokio::sync::Mutex<Option<(Instant, ObjectSample)>>,
    /// Plans are kept with it.
    last_built: Mutex<Option<Arc<Table>>>,
}

impl RestTable {
    pub(super) fn new(api: &Arc<Api>, settings: TableSettings, parent: Option<Arc<Self>>) -> Self {
        let above = parent.as_ref().map(|parent| parent.resource.clone());
        let resource = Arc::new(Resource { api: api.clone(), settings: Arc::new(settings), parent: above });
        Self { resource, parent, sample: Default::default(), last_built: Mutex::default() }
    }

    pub(super) async fn describe(&self) -> Result<Arc<Table>> {
        self.build_table(&write_definition(&self.find_columns().await?))
    }

    fn find_columns(&self) -> BoxFuture<'_, Result<Vec<ObjectColumn>>> {
        async move {
            let inherited = match &self.parent {
                Some(parent) => self.inherit_columns(&parent.find_columns().await?)?,
                None => Vec::new(),
            };
            let mut known = self.sample.lock().await;
            let sample = match &mut *known {
                Some((taken, sample)) if taken.elapsed() > SAMPLE_AGE_MAX => {
                    *taken = Instant::now();
                    // Policies keep fitting the columns while the server fails.
                    *sample = self.take_sample(sample.clone()).await.unwrap_or_else(|_| sample.clone());
                    sample
                }
                Some((_, sample)) => sample,
                none => &mut none.insert((Instant::now(), self.take_sample(ObjectSample::default()).await?)).1,
            };
            Ok(self.list_columns(sample, inherited))
        }
        .boxed()
    }

    /// Returns the columns of the placeholders, with the types that they have in the parent.
    fn inherit_columns(&self, of_parent: &[ObjectColumn]) -> Result<Vec<ObjectColumn>> {
        let TableSettings { name, path, .. } = self.resource.settings.as_ref();
        let columns = path.placeholders.iter().map(|placeholder| {
            let wanted = &placeholder.parent_column;
            let missing = || MeshError::source_refused(format!("the parent of `{name}` has no column `{wanted}`"));
            let found = of_parent.iter().find(|column| column.name == *wanted).ok_or_else(missing)?;
            Ok(ObjectColumn::declare(&placeholder.column, found.data_type.clone()))
        });
        columns.collect()
    }

    async fn take_sample(&self, sample: ObjectSample) -> Result<ObjectSample> {
        let sample = extend_sample(&self.resource, sample).await?;
        let TableSettings { name, types, .. } = self.resource.settings.as_ref();
        let is_supplied = |column: &str| self.resource.settings.list_supplied().any(|own| own == column);
        match sample.list_columns().len() + types.iter().filter(|(column, _)| !is_supplied(column)).count() {
            0 => Err(MeshError::source_refused(format!(
                "`{name}` has no row that shows its columns; declare them in option `types`, or see `sample_values`"
            ))),
            _ if self.list_columns(&sample, Vec::new()).len() > COLUMNS_MAX => Err(MeshError::source_refused(format!(
                "`{name}` has more than {COLUMNS_MAX} columns; check option `rows`"
            ))),
            _ => Ok(sample),
        }
    }

    /// A declared type wins over that in the parent, and that over the sample's. Other supplied columns are text.
    fn list_columns(&self, sample: &ObjectSample, inherited: Vec<ObjectColumn>) -> Vec<ObjectColumn> {
        let settings = &self.resource.settings;
        let mut columns = sample.list_columns();
        for name in settings.list_supplied() {
            if columns.iter().all(|column| column.name != name) {
                columns.push(ObjectColumn::declare(name, DataType::Utf8));
            }
        }
        let inherited = inherited.into_iter().map(|column| (column.name, column.data_type));
        for (name, data_type) in inherited.chain(settings.types.iter().cloned()) {
            let alike = || columns.iter().position(|column| column.name.eq_ignore_ascii_case(&name));
            match columns.iter().position(|column| column.name == name).or_else(alike) {
                Some(at) => columns[at] = ObjectColumn::declare(&columns[at].name, data_type),
                None => columns.push(ObjectColumn::declare(&name, data_type)),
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
        let content = Arc::new(Pages { resource: self.resource.clone(), columns });
        let mut table = Table::new(Arc::new(PieceTable { schema: schema.clone(), content }), &schema, &meanings);
        let settings = &self.resource.settings;
        let filtered =
            settings.filters.iter().filter(|filter| filter.is_equality()).map(|filter| filter.column.as_str());
        for at in filtered.chain(settings.list_supplied()).filter_map(|column| schema.index_of(column).ok()) {
            table.native[at].distinct = Some(SENT_VALUES);
        }
        Ok(last.insert(Arc::new(Table { definition: definition.to_owned(), ..table })).clone())
    }
}

fn write_definition(columns: &[ObjectColumn]) -> String {
    let columns = columns.iter().map(|column| {
        let ObjectColumn { name, data_type, is_json, is_inferred, is_unseen } = column;
        // Earlier releases know no fifth value.
        match is_unseen {
            true => serde_json::json!([name, data_type.to_string(), is_json, is_inferred, is_unseen]),
            false => serde_json::json!([name, data_type.to_string(), is_json, is_inferred]),
        }
    });
    columns.collect::<serde_json::Value>().to_string()
}

fn parse_definition(text: &str) -> Option<Vec<ObjectColumn>> {
    #[derive(serde::Deserialize)]
    struct Written(String, String, bool, bool, #[serde(default)] bool);

    let columns: Vec<Written> = serde_json::from_str(text).ok()?;
    let parse = |Written(name, data_type, is_json, is_inferred, is_unseen): Written| {
        Some(ObjectColumn { name, data_type: data_type.parse::<DataType>().ok()?, is_json, is_inferred, is_unseen })
    };
    columns.into_iter().map(parse).collect()
}

#[derive(Debug)]
struct Pages {
    resource: Arc<Resource>,
    columns: Vec<ObjectColumn>,
}

#[async_trait]
#[outline_futures]
impl Divisible for Pages {
    async fn list_pieces(self: Arc<Self>, scan: Scan<'_>) -> Result<Vec<Piece>> {
        let columns = scan.columns.iter().map(|at| self.columns[*at].clone()).collect();
        // A table without a sample has exactly the columns that its source declares.
        let is_sampled = self.columns.iter().any(|column| column.is_inferred);
        let is_complete = is_sampled && scan.columns.len() == self.columns.len();
        Arc::new(Reading::new(&self.resource, columns, scan.conditions.to_vec()).require_all_keys(is_complete))
            .list_pieces()
    }
}
