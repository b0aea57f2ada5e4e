//! Reviews the policies and tags of a state against a catalog: which are invalid, and which lack their targets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use greylag_governance::policy::{AbsentTarget, Catalog, Policy, PolicyEngine, Targets};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result, SourceName,
    level::Level,
    state::{ControlState, Governance, Resource, ResourceId, TagPlace},
};
use tokio::sync::{Mutex, oneshot};

use super::policy_validator::{PolicyValidator, away};
use crate::{
    NodeCtx,
    coordinator::{Coordinator, catalog::core::CatalogView},
};

const HINT: &str = "what it names is declared first or in the same file; a pattern with `*` can name tables to come";

/// The result for a policy or tag that may be stored.
#[derive(Debug, Clone, Default)]
pub struct Fit {
    /// The number of tables that a policy applies to.
    pub tables: u64,
    pub warning: Option<String>,
}

/// Building and using a review may compute for long.
pub struct Review {
    state: Arc<ControlState>,
    view: Arc<CatalogView>,
    engine: PolicyEngine,
    /// The tables with the sources' composite types, which policies can name too.
    named: Catalog,
}

impl Review {
    pub fn new(ctx: &Arc<NodeCtx>, state: Arc<ControlState>, view: Arc<CatalogView>) -> Self {
        let (engine, _) = PolicyValidator::over(ctx, view.catalog.clone(), state.governance.clone())
            .with_views_of(state.clone())
            .engine();
        let named = PolicyValidator::over(ctx, view.catalog_with_types.clone(), Governance::default())
            .with_views_of(state.clone())
            .catalog();
        Self { state, view, engine, named }
    }

    /// Checks a policy or tag that is to be stored. One that `is_stored` as it is may have lost its target, so that a
    /// file can be applied again.
    pub fn check_resource(&self, resource: &Resource, is_stored: bool) -> Result<Fit> {
        let (mut fit, absent, code) = match resource {
            Resource::Policy { id, text } => {
                let policy = self.parse_new(id, text)?;
                let fit = self.check_validity(&policy)?;
                let absent = self.list_targets().check_policy(&policy, fit.tables > 0);
                (fit, absent, ErrorCode::InvalidPolicy)
            }
            Resource::Tag { places, .. } => {
                let absent = places.iter().filter_map(|place| self.check_place(place));
                (Fit::default(), absent.min_by_key(|absent| !absent.is_certain), ErrorCode::InvalidResource)
            }
            _ => return Ok(Fit::default()),
        };
        if let Some(absent) = absent {
            if absent.is_certain && !is_stored {
                return Err(MeshError::new(code, format!("{}: {} ({HINT})", resource.id(), absent.reason)));
            }
            fit.warning.get_or_insert(absent.reason);
        }
        Ok(fit)
    }

    /// Lists the stored policies that could not be stored now, because they do not fit their tables.
    pub fn list_invalid(&self) -> BTreeMap<String, MeshError> {
        let policies = self.engine.policies().iter();
        policies.filter_map(|policy| Some((policy.id.clone(), self.check_validity(policy).err()?))).collect()
    }

    /// Describes each target that a forbid or tag names exactly, and that does not exist.
    pub fn list_lost_targets(&self) -> BTreeSet<String> {
        let targets = self.list_targets();
        let mut lost = Vec::new();
        for policy in self.engine.policies().iter().filter(|policy| policy.is_forbid()) {
            lost.extend(targets.list_absent(policy, true).into_iter().map(|absent| ("policy", &policy.id, absent)));
        }
        for (tag, places) in &self.state.governance.tags {
            lost.extend(places.value.iter().filter_map(|place| Some(("tag", tag, targets.check_place(place)?))));
        }
        lost.retain(|(.., absent)| absent.is_certain);
        lost.into_iter().map(|(kind, id, absent)| format!("{kind} `{id}`: {}", absent.reason)).collect()
    }

    fn parse_new(&self, id: &str, text: &str) -> Result<Policy> {
        let policy = Policy::parse(id, text)?;
        // An older node could not parse these, and would deny everything.
        if policy.is_about_management() {
            self.state.require_level(Level::RESULTS, format_args!("policy `{id}`: `Managed`"))?;
        }
        if policy.is_about_writing() {
            self.state.require_level(Level::WRITES, format_args!("policy `{id}`: an action that writes"))?;
        }
        if policy.is_about_impersonation() {
            self.state.require_level(Level::GOVERNANCE, format_args!("policy `{id}`: `impersonate`"))?;
        }
        if let Some(named) = policy.named().filter(|named| *named != id) {
            return Err(MeshError::new(ErrorCode::InvalidPolicy, format!("policy `{id}`: its `@id` is `{named}`")));
        }
        Ok(policy)
    }

    /// An organisation chooses the columns of its tables, and must not block a wider policy that way. Such a policy is
    /// valid if it fits the mesh's own tables, and all tables of some owner. The tables that it does not fit are
    /// denied.
    fn check_validity(&self, policy: &Policy) -> Result<Fit> {
        let error = match self.engine.check(policy) {
            Ok(tables) => return Ok(Fit { tables: tables as u64, warning: None }),
            Err(error) => error,
        };
        let mut tables =
            self.engine.check_among(policy, |table| self.state.find_organisation(&table.to_string()).is_none())?;
        for owner in self.state.organisations.values() {
            tables +=
                self.engine.check_among(policy, |table| owner.value.owns_subject(&table.to_string())).unwrap_or(0);
        }
        if tables == 0 { Err(error) } else { Ok(Fit { tables: tables as u64, warning: Some(error.message) }) }
    }

    fn check_place(&self, place: &TagPlace) -> Option<AbsentTarget> {
        self.list_targets().check_place(place)
    }

    fn list_targets(&self) -> Targets<'_> {
        Targets::new(&self.state, &self.named, self.view.catalog.sources.keys().map(SourceName::as_str))
    }

    fn find_problem(&self, id: &str, text: &str) -> Option<String> {
        let checked = Policy::parse_stored(id, text)
            .and_then(|policy| Ok(self.list_targets().check_policy(&policy, self.engine.check(&policy)? > 0)));
        match checked {
            Ok(absent) => absent.map(|absent| format!("policy `{id}`: {}", absent.reason)),
            Err(error) => Some(error.message),
        }
    }

    fn list_problems(&self) -> StoredProblems {
        let Governance { policies, tags, .. } = &self.state.governance;
        let places = tags.values().flat_map(|places| &places.value);
        StoredProblems {
            policies: policies
                .iter()
                .filter_map(|(id, stored)| Some((id.clone(), self.find_problem(id, &stored.text)?)))
                .collect(),
            places: places.filter_map(|place| Some((place.clone(), self.check_place(place)?.reason))).collect(),
        }
    }
}

/// What is wrong with stored policies, by their ids, and with the places of tags.
pub struct StoredProblems {
    pub policies: BTreeMap<String, String>,
    pub places: BTreeMap<TagPlace, String>,
}

/// Caches the problems of what is stored. With thousands of tables, Cedar needs seconds to find them.
#[derive(Default)]
pub struct ProblemCache {
    cached: Mutex<Option<CachedProblems>>,
    /// The one review that may outlive its caller holds this lock.
    detached_turn: Arc<Mutex<()>>,
}

struct CachedProblems {
    epoch: Epoch,
    view: Arc<CatalogView>,
    problems: Arc<StoredProblems>,
}

impl ProblemCache {
    /// `state` must come from the log, because a change that is only proposed can have the same epoch as another.
    pub async fn find_problems(
        &self,
        coordinator: &Coordinator,
        state: &Arc<ControlState>,
    ) -> Result<Arc<StoredProblems>> {
        let view = coordinator.catalog.view();
        // The lock is held during the check, so that concurrent readers share its result.
        let mut cached = self.cached.lock().await;
        if let Some(cached) = &*cached
            && cached.epoch == state.epoch
            && cached.view.catalog.sources == view.catalog.sources
        {
            return Ok(cached.problems.clone());
        }
        let ctx = coordinator.ctx.clone();
        let reviewed_state = state.clone();
        let reviewed_view = view.clone();
        let reviewing = move || Arc::new(Review::new(&ctx, reviewed_state, reviewed_view).list_problems());
        let problems = away(&coordinator.ctx, reviewing).await?;
        *cached = Some(CachedProblems { epoch: state.epoch, view, problems: problems.clone() });
        Ok(problems)
    }

    /// Lists the policies and tags that have a problem, each with a line that says which. The review goes on if the
    /// caller stops waiting, so that a later call finds its result.
    pub async fn list_flaws(self: Arc<Self>, coordinator: Arc<Coordinator>) -> Result<Vec<(ResourceId, String)>> {
        let turn = self.detached_turn.clone().lock_owned().await;
        let state = coordinator.ctx.mesh.state();
        let reviewed_state = state.clone();
        let spawner = coordinator.ctx.environment.queries.clone();
        let (send, receive) = oneshot::channel();
        drop(spawner.spawn(Box::pin(async move {
            let _turn = turn;
            drop(send.send(self.find_problems(&coordinator, &reviewed_state).await));
        })));
        let problems = receive.await.map_err(|_| MeshError::internal("a policy check ended without a result"))??;
        let mut flaws = Vec::new();
        for (id, problem) in &problems.policies {
            flaws.push((ResourceId::Policy(id.clone()), problem.clone()));
        }
        for (tag, places) in &state.governance.tags {
            for problem in places.value.iter().filter_map(|place| problems.places.get(place)) {
                flaws.push((ResourceId::Tag(tag.clone()), format!("tag `{tag}`: {problem}")));
            }
        }
        Ok(flaws)
    }
}
