//! Notes where written rows have come from, and reports committed writes as runs of OpenLineage.

use greylag_protocol::{
    Result,
    lineage::{ColumnOrigin, Lineage, QueryLineage},
    name::TableName,
    sql::writes::Alteration,
    state::{Changes, Relation, Written},
};
use uuid::Uuid;

use super::write::Write;
use crate::{
    NodeCtx,
    coordinator::query::planning::Prepared,
    lineage::{Lifecycle, LineageRun, Output, RunState},
    ports::planner::{Grant, References},
};

impl Write<'_> {
    pub(super) async fn trace_prepared(&self, prepared: &Prepared) -> Result<QueryLineage> {
        let Prepared { references, grant, .. } = prepared;
        self.statements.trace_lineage(&self.session, references, grant, self.parameters.clone()).await
    }

    /// Traces a query whose columns are those of a relation from the position `first` on. A temporary table is replaced
    /// by its own origins.
    pub(super) async fn trace_query(
        &self,
        references: &References,
        grant: &Grant,
        relation: &Relation,
        first: usize,
    ) -> Result<Lineage> {
        let traced = self.statements.trace_lineage(&self.session, references, grant, self.parameters.clone()).await?;
        let mut lineage = traced.name_columns(first, relation.columns.0.fields().iter().map(|field| field.name()));
        for temporary in self.list_relations(Relation::is_temporary) {
            lineage.replace_table(&temporary.name, &temporary.lineage);
        }
        Ok(lineage)
    }

    /// Adds the origins of the rows that have just been staged in a relation.
    pub(super) fn note_lineage(&self, relation: &Relation, lineage: &Lineage) {
        let mut noted = relation.clone();
        noted.lineage.merge(lineage);
        self.update(|changes| {
            if let Some(edit) = relation.find_folder().and_then(|folder| changes.edits.get_mut(folder)) {
                edit.lineage.merge(lineage);
            }
            // A change of a committed relation would conflict with its other writers, so the log adds these origins.
            if let Some(Some(own)) = changes.relations.get_mut(&relation.name.to_string()) {
                own.lineage = noted.lineage;
            }
        });
    }
}

/// Leaves out that a column of a changed table comes from itself. The table stays only as an origin of other columns.
pub(super) fn omit_kept_values(lineage: &mut Lineage, table: &TableName) {
    lineage.tables.remove(table);
    lineage.columns.retain(|column, origins| {
        origins.retain(|origin| origin.table != *table || origin.column != *column);
        !origins.is_empty()
    });
}

pub(super) fn rename_own_origins(relation: &mut Relation, name: &TableName) {
    change_own_origins(relation, |origin| origin.table = name.clone());
}

pub(super) fn alter_lineage(table: &mut Relation, alteration: &Alteration) {
    match alteration {
        Alteration::DropColumn { name, .. } => drop(table.lineage.columns.remove(name)),
        Alteration::RenameColumn { from, to } => {
            let origins = table.lineage.columns.remove(from);
            table.lineage.columns.extend(origins.map(|origins| (to.clone(), origins)));
            change_own_origins(table, |origin| {
                if origin.column == *from {
                    origin.column.clone_from(to);
                }
            });
        }
        _ => {}
    }
}

/// Changes the origins that are columns of the relation itself.
fn change_own_origins(relation: &mut Relation, change: impl Fn(&mut ColumnOrigin)) {
    for origins in relation.lineage.columns.values_mut() {
        let mut own: Vec<ColumnOrigin> = origins.extract_if(.., |origin| origin.table == relation.name).collect();
        own.iter_mut().for_each(&change);
        origins.extend(own);
    }
}

/// Reports a run for each relation that a commit has created, replaced, renamed or dropped, or whose rows it has changed.
/// `before` has the relations as they were before that commit.
pub(super) fn report_commit(ctx: &NodeCtx, before: &Written, changes: &Changes) {
    if !ctx.lineage.is_reported() {
        return;
    }
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let after = before.view_with(changes);
    let report = |relation: &Relation, lineage: &Lineage, change: Option<Lifecycle>, began_unix_ms: u64| {
        let table = relation.name.clone();
        let job = table.to_string();
        let output = Output { table, columns: relation.columns.0.clone(), lineage: lineage.clone(), change };
        let run = LineageRun { id: Uuid::new_v4(), job, kind: "WRITE", inputs: [].into(), output: Some(output) };
        ctx.lineage.report(&run, RunState::Started, began_unix_ms);
        ctx.lineage.report(&run, RunState::Completed, now_unix_ms);
    };
    for relation in after.list_relations() {
        let edit = relation.find_folder().and_then(|folder| changes.edits.get(folder));
        let is_declared = changes.relations.contains_key(&relation.name.to_string());
        match (edit, is_declared.then(|| find_lifecycle(before, relation)).flatten()) {
            (Some(edit), change) => report(relation, &edit.lineage, change, edit.began_unix_ms),
            (None, Some(change)) => report(relation, &relation.lineage, Some(change), now_unix_ms),
            (None, None) => {}
        }
    }
    let freed = changes.relations.iter().filter(|(_, relation)| relation.is_none());
    for former in freed.filter_map(|(name, _)| before.relations.get(name)) {
        let is_renamed = former.find_folder().is_some_and(|folder| changes.list_folders().any(|own| own == folder));
        if !is_renamed {
            report(former, &Lineage::default(), Some(Lifecycle::Dropped), now_unix_ms);
        }
    }
}

/// Finds how a relation has got its name. It is `None` if the relation has had that name before.
fn find_lifecycle(before: &Written, relation: &Relation) -> Option<Lifecycle> {
    let folder = relation.find_folder();
    let same_rows = before.relations.values().find(|former| folder.is_some() && former.find_folder() == folder);
    match (same_rows, before.relations.get(&relation.name.to_string())) {
        (Some(former), _) => (former.name != relation.name).then(|| Lifecycle::Renamed(former.name.clone())),
        (None, None) => Some(Lifecycle::Created),
        (None, Some(former)) => (folder.is_some() || former.query != relation.query).then_some(Lifecycle::Replaced),
    }
}
