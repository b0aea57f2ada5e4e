//! What the policy role keeps between requests: the parsed policies of one epoch, the catalogs that requests were about,
//! and decisions already made. Pure: state, time and requests are arguments.
//!
//! INVARIANT: a policy that cannot be parsed denies every request, and the error names it: nobody knows what it forbids.

use std::{collections::BTreeMap, num::NonZeroUsize, sync::Arc};

use greylag_governance::policy::{
    Catalog, DecisionCache, Policy, PolicyDecision, PolicyEngine, Question, ReferencedTable, RequestContext, Tagging,
};
use greylag_protocol::{
    Epoch, MeshError, Result,
    claims::Claims,
    messages::control::{Action, DecideRequest, MaskReason, RequestedTable, TableName, Verdict, Visibility},
    obligation::{MaskRule, TableObligation},
    principal::Principal,
    state::Governance,
};
use lru::LruCache;
use parking_lot::Mutex;

/// Catalogs kept, by what was asked about.
const ENGINES_MAX: NonZeroUsize = NonZeroUsize::new(128).unwrap();

/// See the module. Decisions are shared with the tasks that make them.
pub struct PolicyEngines {
    since: Option<Epoch>,
    parsed: BTreeMap<String, Result<Policy>>,
    policies: Option<Result<Arc<[Policy]>>>,
    tags: Vec<Tagging>,
    governance: Governance,
    /// With the tables as they were.
    engines: LruCache<Vec<TableName>, (Vec<RequestedTable>, Arc<PolicyEngine>)>,
    decisions: Decisions,
}

pub type Decisions = Arc<Mutex<DecisionCache>>;

impl Default for PolicyEngines {
    fn default() -> Self {
        Self {
            since: None,
            parsed: BTreeMap::new(),
            policies: None,
            tags: Vec::new(),
            governance: Governance::default(),
            engines: LruCache::new(ENGINES_MAX),
            decisions: Decisions::default(),
        }
    }
}

impl PolicyEngines {
    pub fn decisions(&self) -> &Decisions {
        &self.decisions
    }

    /// Takes over what the log says now. Only policies whose text has changed are read again.
    pub fn update(&mut self, governance: &Governance) {
        if self.since == Some(governance.decided_since) {
            return;
        }
        let before = std::mem::take(&mut self.parsed);
        for (id, stored) in &governance.policies {
            let known = before.get(id).filter(|known| known.as_ref().is_ok_and(|policy| policy.text == stored.text));
            let policy = known.cloned().unwrap_or_else(|| Policy::parse_stored(id, &stored.text));
            self.parsed.insert(id.clone(), policy);
        }
        self.policies = Some(self.parsed.values().cloned().collect());
        self.tags = governance.tags.iter().flat_map(|(tag, places)| Tagging::of(tag, &places.value)).collect();
        // What decisions do not depend on is left out of the copy.
        self.governance = Governance {
            attributes: governance.attributes.clone(),
            settings: governance.settings.clone(),
            ..Governance::default()
        };
        self.since = Some(governance.decided_since);
        self.engines.clear();
        self.decisions.lock().clear();
    }

    /// Everything that is known about these tables.
    pub fn engine(&mut self, requested: &[RequestedTable]) -> Result<Arc<PolicyEngine>> {
        let policies = match &self.policies {
            Some(policies) => policies.clone()?,
            None => return Err(MeshError::internal("the policies have not been read yet")),
        };
        let tables: Vec<TableName> = requested.iter().map(|requested| requested.table.clone()).collect();
        if let Some((_, engine)) = self.engines.get(&tables).filter(|(as_known, _)| as_known == requested) {
            return Ok(engine.clone());
        }
        let digest = Catalog::digest(requested)?;
        let catalog = Catalog::of_asked(requested, &self.tags);
        let (epoch, declared) = (self.since.unwrap_or_default(), self.governance.attributes.clone());
        let engine = Arc::new(PolicyEngine::over(epoch, policies, &catalog, digest, declared));
        self.engines.put(tables, (requested.to_vec(), engine.clone()));
        Ok(engine)
    }

    pub fn request_context(&self, origin: &str, claims: &Claims, now_unix_ms: u64) -> RequestContext {
        RequestContext::new(&self.governance.settings.value, origin, claims, now_unix_ms)
    }
}

/// A request to decide about a statement, with all that a decision needs, so that it can be made outside the actor.
pub struct Evaluation {
    pub engine: Arc<PolicyEngine>,
    pub request_context: RequestContext,
    pub decisions: Decisions,
}

impl Evaluation {
    /// An earlier decision, if there is one.
    pub fn kept(&self, request: &DecideRequest) -> Option<PolicyDecision> {
        let referenced = referenced(&request.requested);
        let key = self.engine.key(&self.question(&request.principal, request.action, &referenced))?;
        self.decisions.lock().get(key)
    }

    /// Decides, and keeps the decision.
    pub fn decide(&self, request: &DecideRequest) -> PolicyDecision {
        self.rule(&request.principal, request.action, &referenced(&request.requested))
    }

    /// What the principal may know of each table.
    pub fn visibility_of(&self, principal: &Principal, requested: &[RequestedTable]) -> Vec<Visibility> {
        requested.iter().map(|table| self.visibility_of_one(principal, table)).collect()
    }

    fn visibility_of_one(&self, principal: &Principal, requested: &RequestedTable) -> Visibility {
        let referenced = referenced(std::slice::from_ref(requested));
        let selected = self.rule(principal, Action::Select, &referenced);
        let described = self.rule(principal, Action::Describe, &referenced);
        let permitted = |decision: &PolicyDecision| decision.verdict == Verdict::Permit;
        let readable = permitted(&selected);
        let unreadable = selected.obligations.iter().flat_map(|obligation| &obligation.hidden).map(|of| &of.column);
        if !permitted(&described) {
            return Visibility { readable, hidden: unreadable.cloned().collect(), ..Visibility::default() };
        }
        let hidden: Vec<String> =
            described.obligations.iter().flat_map(|o| &o.hidden).map(|h| h.column.clone()).collect();
        let all = |is: fn(&TableObligation) -> bool| readable && selected.obligations.iter().all(is);
        let whole = all(|o| o.filter.is_none());
        let plain = whole && all(|o| o.masks.is_empty() && o.hidden.is_empty());
        let masks = selected.obligations.iter().flat_map(|o| &o.masks);
        let masked = masks.clone().map(|mask| mask.column.clone()).collect();
        let rules = masks.filter(|mask| hidden.binary_search(&mask.column).is_err()).flat_map(|mask| {
            let describe = |rule: &MaskRule| MaskReason {
                column: mask.column.clone(),
                mask: rule.mask.to_string(),
                policies: rule.policies.clone(),
            };
            mask.rules.iter().map(describe).collect::<Vec<_>>()
        });
        let masks = rules.collect();
        let filtered = selected.obligations.iter().filter(|obligation| obligation.filter.is_some());
        let filtered_by = filtered.flat_map(|obligation| obligation.policies.clone()).collect();
        let forbidden = unreadable.filter(|column| hidden.binary_search(column).is_err()).cloned().collect();
        Visibility { described: true, hidden, whole, readable, plain, masked, masks, filtered_by, forbidden }
    }

    fn rule(&self, principal: &Principal, action: Action, referenced: &[ReferencedTable]) -> PolicyDecision {
        let question = self.question(principal, action, referenced);
        let Some(key) = self.engine.key(&question) else { return self.engine.decide(&question) };
        if let Some(kept) = self.decisions.lock().get(key) {
            return kept;
        }
        let decision = self.engine.decide(&question);
        self.decisions.lock().put(key, decision.clone());
        decision
    }

    fn question<'a>(
        &'a self,
        principal: &'a Principal,
        action: Action,
        referenced: &'a [ReferencedTable],
    ) -> Question<'a> {
        Question { principal, action, referenced, request_context: &self.request_context }
    }
}

/// Which columns a statement reads is not known before it is planned: what may not be read is an obligation.
fn referenced(requested: &[RequestedTable]) -> Vec<ReferencedTable> {
    requested.iter().map(|requested| ReferencedTable { table: requested.table.clone(), columns: None }).collect()
}

#[cfg(test)]
mod tests {
    use greylag_protocol::state::StoredPolicy;

    use super::*;

    #[test]
    fn only_a_policy_that_no_release_can_have_stored_stops_all_decisions() {
        let unquoted = r#"forbid (principal, action, resource == Column::"db.main.people.address.zip");"#;
        for (text, is_readable) in [(unquoted, true), ("forbid (", false)] {
            let policy = StoredPolicy { text: text.into(), version: 1, changed_by: String::new(), changed_unix_ms: 0 };
            let mut engines = PolicyEngines::default();
            engines.update(&Governance { policies: [("p".into(), policy)].into(), ..Governance::default() });
            assert_eq!(engines.engine(&[]).is_ok(), is_readable, "{text}");
        }
    }
}
