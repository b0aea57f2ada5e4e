//! Gets the rows for one refresh of a view that follows a table: the changes since its published position, or a copy.
//!
//! The position is published with the rows, and the slot is advanced only by the next refresh. So a run that is lost at
//! any point makes its successor read some changes again, which does no harm, or makes it copy the table.
//!
//! INVARIANT: changes are applied only to the published version, and only under the definition that has made it.

use std::{sync::Arc, time::Duration};

use arrow::{
    array::RecordBatch,
    compute::cast,
    datatypes::{Field, Schema, SchemaRef},
};
use futures::StreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, MeshId, Result, SourceName,
    lineage::QueryLineage,
    messages::{
        capture::{CaptureReply, CaptureRequest, CapturedRows, FollowedTable, add_deletion_column},
        write::{Merge, Staging},
    },
    schema::WireSchema,
    state::{Capture, Extent, Follower, OpenRun, Publication, StoredVersion},
    statement::BatchStream,
};
use tokio::time::sleep;

use super::{
    core::{COPY_PAUSE_FACTOR, COPY_PAUSE_MS_MAX},
    definition::Definition,
    increment::is_published,
    report::shorten,
    slots::name_slot,
    statements::JobStatements,
    table::StoredTable,
};
use crate::{
    audit::AuditSubject,
    coordinator::{edges::capture_table, statements::TIMEOUT_MAX},
    management::recorded::record_call,
    ports::planner::Catalog,
};

/// Time limit for reading changes.
const CHANGES_MAX: Duration = Duration::from_secs(15 * 60);

/// One refresh of a view that follows a table.
pub(super) struct Round<'a> {
    reader: Reader<'a>,
    changes: Changes,
}

enum Changes {
    Known(CapturedRows, BatchStream),
    /// The table has to be copied, for this reason.
    Unknown(String),
}

/// What a round asks its edges with.
struct Reader<'a> {
    statements: &'a JobStatements,
    definition: &'a Definition<'a>,
    source: SourceName,
    table: FollowedTable,
    published: Option<&'a Publication>,
    run: OpenRun,
}

/// Describes the table of a view to its edge. Fails with GL6002 unless the view's query only selects columns.
pub fn describe_followed(
    mesh: MeshId,
    follower: Follower<'_>,
    lineage: &QueryLineage,
    catalog: &Catalog,
) -> Result<FollowedTable> {
    let name = follower.table;
    let source = catalog.sources.get(&SourceName::new(&name.source)?);
    let table = source
        .and_then(|source| source.tables.iter().find(|table| table.schema == name.schema && table.name == name.table));
    let columns = lineage.columns.iter().map(|origins| {
        let field = table?.columns.0.field_with_name(&origins.first()?.column).ok()?;
        Some(Field::new(field.name(), field.data_type().clone(), true))
    });
    let Some((table, columns)) = table.zip(columns.collect::<Option<Vec<_>>>()).filter(|_| lineage.is_copy) else {
        return Err(MeshError::invalid_resource(
            "FOLLOW needs a query that only selects columns of one table; filter or compute in a view that reads this one",
        ));
    };
    let columns = Arc::new(Schema::new(columns));
    Ok(FollowedTable::new(&name.schema, &name.table, &table.definition, columns, name_slot(mesh, follower)))
}

impl<'a> Round<'a> {
    /// Asks for the changes, unless a copy is due anyway.
    pub(super) async fn begin(
        statements: &'a JobStatements,
        follower: Follower<'_>,
        definition: &'a Definition<'a>,
        published: Option<&'a Publication>,
        run: OpenRun,
    ) -> Result<Self> {
        let lineage = statements.trace_lineage(&definition.prepared).await?;
        let catalog = &definition.prepared.references.catalog;
        let table = describe_followed(statements.ctx().mesh.id(), follower, &lineage, catalog)?;
        let source = SourceName::new(&follower.table.source)?;
        let reader = Reader { statements, definition, source, table, published, run };
        let changes = match published.zip(reader.find_capture()) {
            None => Changes::Unknown("the view had no rows".to_owned()),
            Some(_) if run.extent == Extent::Whole => Changes::Unknown("a full refresh was requested".to_owned()),
            Some((published, _)) if !definition.has_computed(published) => {
                Changes::Unknown("the table has other columns, or has been replaced".to_owned())
            }
            Some((_, capture)) => reader.read_changes(capture).await?,
        };
        Ok(Self { reader, changes })
    }

    /// Returns how far the view has followed its table, if no row has changed.
    pub(super) fn find_quiet_progress(&self) -> Option<Capture> {
        match &self.changes {
            Changes::Known(announced, _) if !announced.has_news => Some(note_progress(self.get_progress(), announced)),
            _ => None,
        }
    }

    /// Returns the published progress. It also serves a version that an earlier attempt at this run has committed.
    pub(super) fn get_progress(&self) -> Capture {
        self.reader.find_capture().cloned().unwrap_or_default()
    }

    /// Stages the rows as [`StoredTable::stage_rows`] does, and returns how far they follow the table.
    pub(super) async fn stage_rows(
        self,
        table: &StoredTable<'_>,
        stored: &StoredVersion,
    ) -> Result<(Option<String>, Capture)> {
        let capture = self.get_progress();
        let Self { reader, changes } = self;
        let is_as_published = reader.published.is_some_and(|published| is_published(stored, published));
        match changes {
            Changes::Known(announced, rows) if is_as_published => {
                let staged =
                    if announced.has_news { reader.stage(table, stored, &announced, rows, true).await? } else { None };
                Ok((staged, note_progress(capture, &announced)))
            }
            Changes::Known(_, rows) => {
                drop(rows);
                reader.copy_table(table, stored, "the stored table is not the published one".to_owned()).await
            }
            Changes::Unknown(reason) => reader.copy_table(table, stored, reason).await,
        }
    }
}

impl<'a> Reader<'a> {
    fn find_capture(&self) -> Option<&'a Capture> {
        self.published?.capture.as_ref()
    }

    async fn read_changes(&self, capture: &Capture) -> Result<Changes> {
        let request = CaptureRequest::ReadChanges { table: self.table.clone(), after: capture.position.clone() };
        let (reply, rows) = self.ask(request, CHANGES_MAX).await?;
        match reply {
            CaptureReply::Rows(announced) => Ok(Changes::Known(announced, rows)),
            CaptureReply::NeedsCopy(reason) => {
                self.check_definition().await.map(|()| Changes::Unknown(shorten(&reason)))
            }
            _ => Err(reject_reply()),
        }
    }

    async fn copy_table(
        &self,
        table: &StoredTable<'_>,
        stored: &StoredVersion,
        reason: String,
    ) -> Result<(Option<String>, Capture)> {
        let ctx = self.statements.ctx();
        let clock = &ctx.environment.clock;
        let mut capture = self.find_capture().cloned().unwrap_or_default();
        if self.run.extent != Extent::Whole {
            let pause_ms = COPY_PAUSE_MS_MAX.min(capture.copy_ms.saturating_mul(COPY_PAUSE_FACTOR));
            let since_ms = clock.unix_ms().saturating_sub(capture.copied_unix_ms);
            sleep(Duration::from_millis(pause_ms.saturating_sub(since_ms))).await;
        }
        let (reply, rows) = self.ask(CaptureRequest::Copy(self.table.clone()), TIMEOUT_MAX).await?;
        let CaptureReply::Rows(announced) = reply else { return Err(reject_reply()) };
        let began_unix_ms = clock.unix_ms();
        let name = format!("{}.{}.{}", self.source, self.table.schema, self.table.table);
        record_call(ctx, &self.statements.session, AuditSubject::new("copy table", name))?;
        let staged = self.stage(table, stored, &announced, rows, false).await?;
        capture.copied_unix_ms = clock.unix_ms();
        capture.copy_ms = capture.copied_unix_ms.saturating_sub(began_unix_ms);
        capture.copy_reason = reason;
        Ok((staged, note_progress(capture, &announced)))
    }

    async fn ask(&self, request: CaptureRequest, time_limit: Duration) -> Result<(CaptureReply, BatchStream)> {
        let answer = capture_table(self.statements.ctx(), &self.source, &request, time_limit).await;
        if answer.as_ref().is_err_and(|error| error.code == ErrorCode::TablesChanged || !error.is_retryable()) {
            self.check_definition().await?;
        }
        answer
    }

    /// Reads the source's schema again. Fails with GL3015 if the view has been planned with a former one.
    async fn check_definition(&self) -> Result<()> {
        let catalog = &self.statements.service.coordinator().await?.catalog;
        catalog.renew(self.source.clone()).await;
        let known = catalog.view();
        let mut tables = known.catalog.sources.get(&self.source).into_iter().flat_map(|source| &source.tables);
        let FollowedTable { schema, table: name, definition, .. } = &self.table;
        if tables.any(|table| table.schema == *schema && table.name == *name && table.definition == *definition) {
            return Ok(());
        }
        Err(MeshError::new(ErrorCode::TablesChanged, "the followed table has changed").of_source(self.source.clone()))
    }

    async fn stage(
        &self,
        table: &StoredTable<'_>,
        stored: &StoredVersion,
        announced: &CapturedRows,
        rows: BatchStream,
        has_changes: bool,
    ) -> Result<Option<String>> {
        let own = &self.definition.columns;
        let columns = if has_changes { add_deletion_column(own) } else { own.clone() };
        let mut merge = Merge::default();
        merge.key.clone_from(&announced.key);
        merge.partition_by.clone_from(&self.definition.how.partition_by);
        merge.follows = true;
        merge.has_changes = has_changes;
        let staging = Staging {
            run: self.run.id,
            base: stored.number,
            fingerprint: self.definition.fingerprint.clone(),
            columns: WireSchema(allow_nulls(&columns)),
            growing: None,
            keeps_below: None,
            merge: Some(merge),
        };
        let columns = staging.columns.0.clone();
        table.stage_rows(staging, rows.map(move |batch| conform_batch(&batch?, &columns)).boxed()).await
    }
}

fn note_progress(mut capture: Capture, announced: &CapturedRows) -> Capture {
    capture.position = announced.position.clone();
    capture.wal_bytes = announced.wal_bytes;
    capture.is_wal_limited = announced.is_wal_limited;
    capture
}

/// A deleted row has only its key.
fn allow_nulls(columns: &Schema) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| Field::clone(field).with_nullable(true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Gives rows of the source the names of the view's columns, and its time zone.
fn conform_batch(batch: &RecordBatch, columns: &SchemaRef) -> Result<RecordBatch> {
    let converted = batch.columns().iter().zip(columns.fields()).map(|(values, field)| cast(values, field.data_type()));
    let conformed =
        converted.collect::<Result<_, _>>().and_then(|values| RecordBatch::try_new(columns.clone(), values));
    conformed.map_err(|error| MeshError::internal(format!("captured rows do not fit their view: {error}")))
}

fn reject_reply() -> MeshError {
    MeshError::malformed_frame("an edge has returned neither rows nor a reason for a copy")
}
