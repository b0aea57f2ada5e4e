//! Notes where written rows have come from, and reports committed writes as runs of OpenLineage.

use std::collections::BTreeMap;

use greylag_protocol::{
    Result,
    lineage::{Lineage, QueryLineage},
    sql::writes::Alteration,
    state::{Changes, Relation},
};
use uuid::Uuid;

use super::write::Write;
use crate::{
    NodeCtx,
    coordinator::query::planning::Prepared,
    lineage::{LineageRun, Output, RunState},
    ports::planner::{Grant, References},
};

impl Write<'_> {
    pub(super) async fn trace_prepared(&self, prepared: &Prepared) -> Result<QueryLineage> {
        let Prepared { references, grant, .. } = prepared;
        self.statements.trace_lineage(&self.session, references, grant, self.parameters.clone()).await
    }

    /// Traces a query whose columns are those of a relation from the position `first` on. A temporary table is replaced
    /// by its own origins, and the relation itself is left out.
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
        lineage.replace_table(&relation.name, &Lineage::default());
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

pub(super) fn alter_lineage(lineage: &mut Lineage, alteration: &Alteration) {
    match alteration {
        Alteration::DropColumn { name, .. } => drop(lineage.columns.remove(name)),
        Alteration::RenameColumn { from, to } => {
            let origins = lineage.columns.remove(from);
            lineage.columns.extend(origins.map(|origins| (to.clone(), origins)));
        }
        _ => {}
    }
}

/// Reports a run for each table whose rows a commit has changed, and for each view that it has declared.
pub(super) fn report_commit(ctx: &NodeCtx, changes: &Changes) {
    if !ctx.lineage.is_reported() {
        return;
    }
    let state = ctx.mesh.state();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let mut written: BTreeMap<String, (&Relation, &Lineage, u64)> = BTreeMap::new();
    let declared = changes.relations.values().flatten();
    for relation in declared.clone().filter(|relation| relation.storage.is_none()) {
        written.insert(relation.name.to_string(), (relation, &relation.lineage, now_unix_ms));
    }
    for (folder, edit) in &changes.edits {
        let mut relations = declared.clone().chain(state.written.relations.values());
        if let Some(relation) = relations.find(|relation| relation.find_folder() == Some(folder)) {
            written.insert(relation.name.to_string(), (relation, &edit.lineage, edit.began_unix_ms));
        }
    }
    for (job, (relation, lineage, began_unix_ms)) in written {
        let output =
            Output { table: relation.name.clone(), columns: relation.columns.0.clone(), lineage: lineage.clone() };
        let run = LineageRun { id: Uuid::new_v4(), job, kind: "WRITE", inputs: [].into(), output: Some(output) };
        ctx.lineage.report(&run, RunState::Started, began_unix_ms);
        ctx.lineage.report(&run, RunState::Completed, now_unix_ms);
    }
}
