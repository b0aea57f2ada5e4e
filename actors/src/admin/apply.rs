//! Applies a file of resources: checks all of them in the state that they would make together, and then proposes one
//! command.
//!
//! INVARIANT: a refused resource leaves everything as it was, and no statement is decided by a part of the file.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use greylag_cluster::state::apply;
use greylag_governance::{audit::AuditRecord, policy::Policy};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    apply::{AppliedResource, ApplyReport, ApplyRequest},
    frame::FORWARD_BYTES_MAX,
    level::Level,
    state::{Command, ControlState, Resource, ResourceId},
    statement::{AdminReply, Session},
    wire,
};

use super::{
    audit_names::{name_delete, name_put},
    done,
    draft::{Draft, QueryChecker},
    materialized::erase_former_table,
    resources::{check_alone, check_job, find_harmed, has_queries, plan_queries, renew_mentioned},
    sealing::warn_of_unsealed,
    view_changes::{check_targets_kept, reads_source, warn_of_owner},
};
use crate::{
    audit::AuditSubject,
    coordinator::{Coordinator, catalog::core::CatalogView, edges::probe_schema},
    management::{
        Manager,
        policy_validator::away,
        recorded::record,
        review::{Fit, Review},
    },
    policy::port::{Rehearsal, check_user},
    task::caught,
};

/// Time limit for reading the schema of a source that the file declares or changes.
const PROBE_MAX: Duration = Duration::from_secs(60);
const PROBES_AT_ONCE: usize = 8;
/// Most audit records for which room is reserved. Statements need room too, so further ones are written one at a time.
const RESERVED_RECORDS_MAX: usize = 512;
/// Largest command. The message that takes it to the leader needs some room too.
const COMMAND_BYTES_MAX: usize = FORWARD_BYTES_MAX - (4 << 10);
/// Most changes in one command, since a node applies nothing else meanwhile.
const COMMAND_CHANGES_MAX: usize = 2000;

/// A resource, and why it is refused.
type Refusal = Box<(ResourceId, MeshError)>;

fn blame(id: ResourceId) -> impl FnOnce(MeshError) -> Refusal {
    move |error| Box::new((id, error))
}

/// Each change gets the audit record that a call of its own would get. After a refusal, only the refused one does.
pub(super) async fn apply_resources(
    coordinator: Arc<Coordinator>,
    session: &Session,
    manager: Manager,
    mut request: ApplyRequest,
) -> Result<ApplyReport> {
    let ctx = &coordinator.ctx.clone();
    request.put.sort_by_key(Resource::turn);
    let file = File { before: ctx.mesh.state(), coordinator, session: session.clone(), manager, request };
    let request = &file.request;
    let mut checked = file.check().await;
    if let Err(refusal) = &checked
        && refusal.1.code != ErrorCode::Denied
        && renew_mentioned(&file.coordinator, &refusal.1).await
    {
        checked = file.check().await;
    }
    let Checked { changed, mut report } = match checked {
        Ok(checked) => checked,
        Err(refusal) => {
            let (id, error) = *refusal;
            if !request.is_dry_run || error.code == ErrorCode::Denied {
                let refused = request.put.iter().find(|resource| resource.id() == id);
                ctx.audit
                    .record(file.describe_call(refused.map_or_else(|| name_delete(&id), name_put), Some(error.code)))?;
            }
            let mut report = ApplyReport::default();
            report.refusal = Some((id, error));
            return Ok(report);
        }
    };
    if request.is_dry_run {
        return Ok(report);
    }
    let subjects: Vec<AuditSubject> =
        changed.iter().map(name_put).chain(request.delete.iter().map(name_delete)).collect();
    let mut admissions: Vec<_> =
        subjects.iter().take(RESERVED_RECORDS_MAX).map(|_| ctx.audit.admit()).collect::<Result<_>>()?;
    // Until here a caller that leaves has changed nothing. From here on the changes are made and recorded without it.
    let storing = tokio::spawn(async move {
        let stored = caught("storing resources", file.store(changed, &mut report.warnings)).await;
        for subject in subjects {
            let record = file.describe_call(subject, stored.as_ref().err().map(|error| error.code));
            match admissions.pop() {
                Some(admission) => admission.record(record),
                None => file.coordinator.ctx.audit.record_durably(record).await?,
            }
        }
        stored.map(|()| report)
    });
    storing.await.map_err(|_| MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down"))?
}

struct File {
    coordinator: Arc<Coordinator>,
    session: Session,
    manager: Manager,
    request: ApplyRequest,
    before: Arc<ControlState>,
}

#[derive(Default)]
struct Checked {
    /// The resources that differ from the stored ones, dependencies first and with their queries planned.
    changed: Vec<Resource>,
    report: ApplyReport,
}

impl File {
    async fn check(&self) -> Result<Checked, Refusal> {
        let mut checked = Checked::default();
        let outline = Arc::new(self.outline_state().await?);
        let catalog = self.read_catalog(&outline, &mut checked.report.warnings).await;

        let differs = outline.sources != self.before.sources || outline.governance != self.before.governance;
        let now_unix_ms = self.coordinator.ctx.environment.clock.unix_ms();
        let draft =
            differs.then(|| Draft { rehearsal: Rehearsal::for_draft(outline, now_unix_ms), catalog: catalog.clone() });
        let checker = QueryChecker::new(self.coordinator.clone(), &self.session, draft);
        let mut state = ControlState::clone(&self.before);
        for resource in &self.request.put {
            let id = resource.id();
            let planned = plan_queries(&checker, &state, resource.clone()).await.map_err(blame(id.clone()))?;
            let outcome = done(apply(&mut state, &Command::put(planned.clone()))).map_err(blame(id.clone()))?;
            let (version, changed) = match outcome {
                AdminReply::Applied { version, changed } => (version, changed),
                _ => (0, true),
            };
            checked.report.applied.push(AppliedResource::new(id, version, changed, 0));
            checked.changed.extend(changed.then_some(planned));
            if let Resource::Source(spec) = resource {
                checked.report.warnings.extend(warn_of_unsealed(&self.before, spec));
            }
            tokio::task::yield_now().await;
        }
        for id in &self.request.delete {
            done(apply(&mut state, &self.write_deletion(id))).map_err(blame(id.clone()))?;
        }
        for resource in &self.request.put {
            checked
                .report
                .warnings
                .extend(self.check_beside_others(&state, resource).await.map_err(blame(resource.id()))?);
        }
        let mut fits = self.review_policies(&Arc::new(state), &catalog).await?;
        for applied in &mut checked.report.applied {
            let fit = fits.remove(&applied.id).unwrap_or_default();
            applied.tables = fit.tables;
            checked.report.warnings.extend(fit.warning.map(|warning| format!("{}: {warning}", applied.id)));
        }
        Ok(checked)
    }

    /// Checks a view or user in the state that the whole file would make, and may return a warning.
    async fn check_beside_others(&self, after: &ControlState, resource: &Resource) -> Result<Option<String>> {
        let ctx = &self.coordinator.ctx;
        match resource {
            Resource::View(view) => {
                check_targets_kept(&self.coordinator, &self.before, after, &view.name).await?;
                Ok(warn_of_owner(ctx, &self.before, after, &view.name).await)
            }
            Resource::User(user) => check_user(ctx, after, user),
            _ => Ok(None),
        }
    }

    /// Checks each resource alone, and returns the state that the file would make, with its queries not planned yet.
    async fn outline_state(&self) -> Result<ControlState, Refusal> {
        let ctx = &self.coordinator.ctx;
        let mut state = ControlState::clone(&self.before);
        for resource in &self.request.put {
            let checking = async {
                self.manager.check_resource(&self.session.principal, resource)?;
                check_alone(ctx, resource)?;
                if let Resource::Policy { id, text } = resource {
                    Policy::parse(id, text)?;
                }
                check_job(ctx, resource).await?;
                let command = Command::put(resource.clone());
                state.check_command_level(&command)?;
                done(apply(&mut state, &command))
            };
            checking.await.map_err(blame(resource.id()))?;
            tokio::task::yield_now().await;
        }
        // Planned views keep what they have published, and the table that they are stored in.
        state.schedules.clone_from(&self.before.schedules);
        state.views.extend(self.before.views.clone());
        for id in &self.request.delete {
            self.manager.check_id(id).map_err(blame(id.clone()))?;
            // A refusal shows later, once it is known which views use which.
            apply(&mut state, &self.write_deletion(id));
        }
        Ok(state)
    }

    /// Returns the catalog with the sources as the file declares them. One that cannot be read yet is no error.
    async fn read_catalog(&self, outline: &ControlState, warnings: &mut Vec<String>) -> Arc<CatalogView> {
        if !self.request.put.iter().any(|resource| has_queries(resource) || names_tables(resource)) {
            return self.coordinator.catalog.view();
        }
        let mut catalog = self.coordinator.catalog.await_declared().await;
        let mut probes = Vec::new();
        for (name, source) in &outline.sources {
            let is_awaited = !catalog.catalog.sources.contains_key(name) && self.repeats_view_of(name);
            if is_awaited || self.before.sources.get(name) != Some(source) {
                probes.push(async {
                    (&source.spec, probe_schema(&self.coordinator.ctx, outline, &source.spec, PROBE_MAX).await)
                });
            }
        }
        let schemas: Vec<_> = stream::iter(probes).buffered(PROBES_AT_ONCE).collect().await;
        for (spec, schema) in schemas {
            if let Err(error) = &schema
                && !spec.is_writable()
            {
                warnings
                    .push(format!("source {}: nothing was checked against its tables ({})", spec.name, error.message));
            }
            Arc::make_mut(&mut catalog).assume(&spec.name, schema);
        }
        for name in self.before.sources.keys().filter(|name| !outline.sources.contains_key(name)) {
            Arc::make_mut(&mut catalog).assume(name, Err(MeshError::invalid_resource("it is being deleted")));
        }
        catalog
    }

    /// Whether the file has a stored view that reads this source, with its SQL unchanged.
    fn repeats_view_of(&self, source: &SourceName) -> bool {
        self.request.put.iter().any(|resource| {
            let Resource::View(view) = resource else { return false };
            let stored = self.before.views.get(&view.name).filter(|stored| stored.value.sql == view.sql);
            stored.and_then(|stored| stored.value.query.as_ref()).is_some_and(|query| reads_source(query, source))
        })
    }

    async fn review_policies(
        &self,
        after: &Arc<ControlState>,
        catalog: &Arc<CatalogView>,
    ) -> Result<BTreeMap<ResourceId, Fit>, Refusal> {
        let reviewed: Vec<Resource> =
            self.request.put.iter().filter(|resource| names_tables(resource)).cloned().collect();
        let mut ids = self.request.put.iter().map(Resource::id).chain(self.request.delete.iter().cloned());
        let vocabulary = ids.find(|id| {
            matches!(id, ResourceId::Tag(_) | ResourceId::Attribute(_))
                && after.resource(id) != self.before.resource(id)
        });
        let Some(first) = reviewed.first().map(Resource::id).or(vocabulary.clone()) else { return Ok(BTreeMap::new()) };
        let ctx = self.coordinator.ctx.clone();
        let before = self.before.clone();
        let after = after.clone();
        let catalog = catalog.clone();
        let reviewing = move || {
            let review = Review::new(&ctx, after, catalog.clone());
            let mut fits = BTreeMap::new();
            for resource in &reviewed {
                let is_stored = before.resource(&resource.id()).as_ref() == Some(resource);
                fits.insert(resource.id(), review.check_resource(resource, is_stored).map_err(blame(resource.id()))?);
            }
            if let Some(id) = vocabulary
                && let Some(error) = find_harmed(&review, || Review::new(&ctx, before, catalog))
            {
                return Err(blame(id)(error));
            }
            Ok(fits)
        };
        away(&self.coordinator.ctx, reviewing).await.map_err(blame(first))?
    }

    async fn store(&self, changed: Vec<Resource>, warnings: &mut Vec<String>) -> Result<()> {
        let ctx = &self.coordinator.ctx;
        for command in self.write_commands(changed.clone(), warnings) {
            done(ctx.mesh.propose(command).await?)?;
        }
        for resource in &changed {
            if let Resource::View(view) = resource {
                erase_former_table(ctx, &self.before, &view.name, Some(view)).await;
            }
        }
        for id in &self.request.delete {
            if let ResourceId::View(name) = id {
                erase_former_table(ctx, &self.before, name, None).await;
            }
        }
        super::await_own_change(ctx).await;
        Ok(())
    }

    /// Returns one command if the mesh can apply it. Otherwise what restricts access comes before what opens it.
    fn write_commands(&self, mut put: Vec<Resource>, warnings: &mut Vec<String>) -> Vec<Command> {
        let by = &self.session.principal.id;
        let now_unix_ms = self.coordinator.ctx.environment.clock.unix_ms();
        let delete = &self.request.delete;
        let count = put.len() + delete.len();
        if count > 1 {
            let whole =
                Command::ApplyResources { put: put.clone(), delete: delete.clone(), by: by.clone(), now_unix_ms };
            let fits = count <= COMMAND_CHANGES_MAX && wire::encode(&whole, COMMAND_BYTES_MAX).is_ok();
            if fits && whole.level() <= self.before.level {
                return vec![whole];
            }
            warnings.push(format!(
                "the changes were checked together but stored one by one, forbids first; one step needs protocol level \
                 {}, and at most {COMMAND_CHANGES_MAX} changes of {COMMAND_BYTES_MAX} bytes together",
                Level::GOVERNANCE
            ));
        }
        put.sort_by_cached_key(|resource| !may_restrict(resource));
        let puts = put.into_iter().map(|resource| Command::PutResource {
            resource,
            expect_version: None,
            by: by.clone(),
            now_unix_ms,
        });
        puts.chain(delete.iter().map(|id| self.write_deletion(id))).collect()
    }

    fn describe_call(&self, subject: AuditSubject, code: Option<ErrorCode>) -> AuditRecord {
        record(&self.coordinator.ctx, &self.session, subject, self.before.epoch, code)
    }

    fn write_deletion(&self, id: &ResourceId) -> Command {
        let now_unix_ms = self.coordinator.ctx.environment.clock.unix_ms();
        Command::DeleteResource { id: id.clone(), by: self.session.principal.id.clone(), now_unix_ms }
    }
}

fn names_tables(resource: &Resource) -> bool {
    matches!(resource, Resource::Policy { .. } | Resource::Tag { .. })
}

/// Whether it is a forbid, or something that forbids depend on.
fn may_restrict(resource: &Resource) -> bool {
    match resource {
        Resource::Policy { id, text } => Policy::parse(id, text).is_ok_and(|policy| policy.is_forbid()),
        other => matches!(
            other,
            Resource::Governance(_) | Resource::Attribute { .. } | Resource::Organisation(_) | Resource::Tag { .. }
        ),
    }
}
