//! Decides questions by the policies of one epoch, over one catalog.
//!
//! Immutable; rebuilt when policies, tags or tables change. It has no clock and does not cache decisions.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use cedar_policy::{Schema, ValidationMode, Validator};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, Result,
    messages::control::{Action, DecideRequest, Decision, TableName, Verdict},
    obligation::{Notice, TableObligation},
    principal::Principal,
};
use parking_lot::Mutex;

use super::{
    aliases::list_aliases,
    catalog::{Catalog, ColumnFacts, TableFacts},
    decision,
    evaluation::{Evaluation, Requester, Resource, find},
    management::validate_policy,
    request_context::{self, RequestContext},
    stored::Policy,
    vocabulary::{self, DeclaredAttributes, Target},
};

/// Most policies in a mesh.
pub const POLICIES_MAX: usize = 2_000;

/// May this principal perform this action?
#[derive(Debug, Clone)]
pub struct Question<'a> {
    pub principal: &'a Principal,
    pub action: Action,
    pub referenced: &'a [ReferencedTable],
    pub request_context: &'a RequestContext,
}

/// A table of a statement, with the columns that it reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReferencedTable {
    pub table: TableName,
    /// `None`: not known; then columns that may not be read become obligations instead of a denial.
    pub columns: Option<BTreeSet<String>>,
}

/// A decision, without the query that it is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyDecision {
    pub verdict: Verdict,
    pub obligations: Vec<TableObligation>,
    /// Ids of the policies that determined it, sorted.
    pub policies: Vec<String>,
    pub notices: Vec<Notice>,
}

impl PolicyDecision {
    pub fn into_decision(self, request: DecideRequest, epoch: Epoch, decided_by: NodeId) -> Decision {
        let PolicyDecision { verdict, obligations, policies, notices } = self;
        Decision { obligations, policies, notices, ..Decision::plain(request, verdict, epoch, decided_by) }
    }
}

/// See the module.
pub struct PolicyEngine {
    epoch: Epoch,
    policies: Arc<[Policy]>,
    /// Distinguishes catalogs in the keys of decisions.
    catalog: [u8; 32],
    tables: BTreeMap<TableName, TableRules>,
    /// Stands in for a table when managing the mesh itself.
    mesh: TableRules,
    declared: DeclaredAttributes,
    /// By the columns of their tables.
    schemas: Mutex<BTreeMap<String, Arc<Schema>>>,
}

/// A table, and the policies about it.
pub(super) struct TableRules {
    pub facts: Arc<TableFacts>,
    /// The position of the first column with each name or spelling. Every column is looked up in each decision.
    positions: BTreeMap<String, usize>,
    is_mesh: bool,
    /// Built on first use.
    schema: OnceLock<Arc<Schema>>,
    /// Indexes of the policies about it.
    policies: Vec<usize>,
    /// The rules for its columns under the name of a partition's parent, or of a materialized view's table.
    parent: Option<Box<TableRules>>,
    pub subject_to: SubjectTo,
}

/// Which of the policies about a table apply to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SubjectTo {
    All,
    /// Only the root permits a partition: a permit for all tables but the root would otherwise open it.
    Forbids,
    /// It is permitted with its inputs; see `views`.
    ForbidsThatNameIt,
}

/// Evaluations of the policies about one table of a statement.
pub(super) struct TableEvaluations<'e> {
    pub rules: &'e TableRules,
    /// About rows, for select and explain; about the table for other actions.
    pub rows: Vec<Evaluation>,
    /// About explaining the table, in addition to selecting from it.
    pub explain: Option<Vec<Evaluation>>,
    /// About each column that a policy reaches.
    pub columns: BTreeMap<String, Vec<Evaluation>>,
}

impl TableRules {
    fn new(facts: Arc<TableFacts>, ancestors: &[TableFacts], policies: &[Policy]) -> Self {
        let parent =
            ancestors.split_first().map(|(parent, rest)| Box::new(Self::new(Arc::new(parent.clone()), rest, policies)));
        let subject_to = if parent.is_some() { SubjectTo::Forbids } else { SubjectTo::All };
        Self::with_parent(facts, parent, subject_to, policies)
    }

    fn find_in(catalog: &Catalog, facts: Arc<TableFacts>, policies: &[Policy]) -> Self {
        let ancestors = catalog.ancestors(&facts.name);
        if !facts.name.is_view() {
            return Self::new(facts, ancestors, policies);
        }
        let storage = ancestors.first().map(|table| {
            Box::new(Self::with_parent(Arc::new(table.clone()), None, SubjectTo::ForbidsThatNameIt, policies))
        });
        let subject_to =
            if catalog.is_shared_view(&facts.name) { SubjectTo::All } else { SubjectTo::ForbidsThatNameIt };
        Self::with_parent(facts, storage, subject_to, policies)
    }

    fn with_parent(
        facts: Arc<TableFacts>,
        parent: Option<Box<Self>>,
        subject_to: SubjectTo,
        policies: &[Policy],
    ) -> Self {
        let mut positions = BTreeMap::new();
        for (at, column) in facts.columns.iter().enumerate() {
            for name in column.list_names() {
                positions.entry(name.to_owned()).or_insert(at);
            }
        }
        let mut rules = Self {
            facts,
            positions,
            is_mesh: false,
            schema: OnceLock::new(),
            policies: Vec::new(),
            parent,
            subject_to,
        };
        rules.policies =
            policies.iter().enumerate().filter(|(_, p)| rules.is_subject_to(p)).map(|(at, _)| at).collect();
        rules
    }

    fn find_column(&self, name: Option<&str>) -> Option<&ColumnFacts> {
        self.facts.columns.get(*self.positions.get(name?)?)
    }

    fn is_subject_to(&self, policy: &Policy) -> bool {
        policy.is_about(&self.facts.name)
            && match self.subject_to {
                SubjectTo::All => true,
                SubjectTo::Forbids => policy.is_forbid(),
                SubjectTo::ForbidsThatNameIt => policy.is_forbid() && policy.names(&self.facts),
            }
    }

    /// These rules, and those of the ancestors.
    fn lineage(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |rules| rules.parent.as_deref())
    }

    /// Tables with the same columns have the same schema.
    fn columns(&self) -> String {
        let columns =
            self.facts.columns.iter().map(|c| format!("{}\0{:?}\0{}\0", c.name, (&c.spellings, c.kind), c.nullable));
        if self.is_mesh { "mesh".to_owned() } else { columns.collect() }
    }
}

impl PolicyEngine {
    /// Does not reject policies that do not fit a table: they deny every question about it.
    pub fn new(epoch: Epoch, mut policies: Vec<Policy>, catalog: &Catalog, declared: DeclaredAttributes) -> Self {
        policies.sort_by(|a, b| a.id.cmp(&b.id));
        Self::over(epoch, policies.into(), catalog, [0; 32], declared)
    }

    /// The same with policies that are shared and sorted by id, and a digest that identifies the catalog.
    pub fn over(
        epoch: Epoch,
        policies: Arc<[Policy]>,
        catalog: &Catalog,
        digest: [u8; 32],
        declared: DeclaredAttributes,
    ) -> Self {
        let tables = catalog
            .tables()
            .map(|facts| (facts.name.clone(), TableRules::find_in(catalog, facts.clone(), &policies)))
            .collect();
        let nothing = TableName { source: String::new(), schema: String::new(), table: String::new() };
        let nowhere = Arc::new(TableFacts::new(nothing, std::iter::empty(), &[]));
        let mesh =
            TableRules { is_mesh: true, policies: (0..policies.len()).collect(), ..TableRules::new(nowhere, &[], &[]) };
        Self { epoch, policies, catalog: digest, tables, mesh, declared, schemas: Mutex::default() }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn schema<'e>(&'e self, rules: &'e TableRules) -> Result<&'e Schema> {
        if let Some(schema) = rules.schema.get() {
            return Ok(schema);
        }
        let columns = rules.columns();
        let known = self.schemas.lock().get(&columns).cloned();
        let schema = match known {
            Some(schema) => schema,
            None => {
                let facts = (!rules.is_mesh).then_some(&*rules.facts);
                let schema = Arc::new(vocabulary::schema(facts, &self.declared)?);
                self.schemas.lock().insert(columns, schema.clone());
                schema
            }
        };
        Ok(rules.schema.get_or_init(|| schema))
    }

    pub fn policies(&self) -> &[Policy] {
        &self.policies
    }

    pub(super) fn catalog_digest(&self) -> [u8; 32] {
        self.catalog
    }

    /// Checks whether a policy may be stored: it must fit every table that it reaches. Returns the number of those
    /// tables. A policy that reaches none yet is accepted; if it does not fit a later table, access to that table is
    /// denied.
    pub fn check(&self, policy: &Policy) -> Result<usize> {
        self.check_among(policy, |_| true)
    }

    /// As [`Self::check`], with only some of the tables.
    pub fn check_among(&self, policy: &Policy, includes: impl Fn(&TableName) -> bool) -> Result<usize> {
        if self.policies.len() >= POLICIES_MAX && self.policies.iter().all(|p| p.id != policy.id) {
            return Err(MeshError::new(
                ErrorCode::InvalidPolicy,
                format!("policy `{}`: the mesh already has {POLICIES_MAX} policies", policy.id),
            ));
        }
        if policy.is_about_management() {
            return validate_policy(policy, vocabulary::build_management_schema(&self.declared)?).map(|()| 0);
        }
        if policy.is_about_impersonation() {
            return validate_policy(policy, vocabulary::build_impersonation_schema(&self.declared)?).map(|()| 0);
        }
        if policy.is_about_writing() {
            return validate_policy(policy, vocabulary::build_writing_schema(&self.declared)?).map(|()| 0);
        }
        let mut reached = 0;
        let stored =
            self.tables.values().filter(|rules| rules.facts.name.is_view()).filter_map(|rules| rules.parent.as_deref());
        let unlisted = stored.filter(|rules| !self.tables.contains_key(&rules.facts.name));
        let tables = self
            .tables
            .values()
            .chain(unlisted)
            .filter(|rules| rules.is_subject_to(policy) && includes(&rules.facts.name));
        for rules in tables.chain([&self.mesh]) {
            if let Some(why) = policy.explain_ambiguity(&rules.facts) {
                let message = format!("policy `{}`: on table `{}`: {why}", policy.id, rules.facts.name);
                return Err(MeshError::new(ErrorCode::InvalidPolicy, message));
            }
            if !self.reaches_any(policy, rules)? {
                continue;
            }
            reached += usize::from(!rules.is_mesh);
            // The schemas of tables differ only in their columns, which only a condition can read.
            if policy.is_unconditional() && reached > 1 && !rules.is_mesh {
                continue;
            }
            let validator = Validator::new(self.schema(rules)?.clone());
            let result = validator.validate(policy.alone(), ValidationMode::Strict);
            if let Some(error) = result.validation_errors().next() {
                return Err(policy.invalid((!rules.is_mesh).then_some(&rules.facts.name), error));
            }
        }
        Ok(reached)
    }

    /// Whether the policy's scope admits the table, its rows, or one of its columns.
    fn reaches_any(&self, policy: &Policy, rules: &TableRules) -> Result<bool> {
        let facts = &*rules.facts;
        let of_it = |target: &Target| (*target == Target::ManageMesh) == rules.is_mesh && policy.may_be(*target);
        for target in Target::ALL.into_iter().filter(of_it) {
            let columns: Vec<Option<&str>> = match target.resource_type() {
                "Column" => facts.columns.iter().flat_map(|c| c.list_names().map(Some)).collect(),
                _ => vec![None],
            };
            for column in columns {
                let uid = vocabulary::resource_uid(target, &facts.name, column)?;
                if policy.reaches(&uid, &vocabulary::ancestors(target, facts, rules.find_column(column))?) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Evaluates the policies. Any error results in a denial.
    pub fn decide(&self, question: &Question<'_>) -> PolicyDecision {
        if let Some(decision) = self.decided_without_policies(question) {
            return decision;
        }
        match self.evaluations(question) {
            Ok(evaluations) => decision::rule(self, question, &evaluations),
            Err(error) => decision::deny(error.message, vec![]),
        }
    }

    /// Administrators may always manage, so that a policy cannot lock everybody out; a statement without tables reveals
    /// nothing; an unknown table has no policies.
    fn decided_without_policies(&self, question: &Question<'_>) -> Option<PolicyDecision> {
        let manage = question.action == Action::Manage;
        if question.principal.id.trim().is_empty() {
            return Some(decision::deny("the principal has no name".into(), vec![]));
        }
        if (manage && question.principal.is_admin()) || (!manage && question.referenced.is_empty()) {
            return Some(decision::permit());
        }
        let unknown = question.referenced.iter().find(|t| !self.tables.contains_key(&t.table))?;
        Some(decision::deny(format!("table `{}` is unknown to the policies", unknown.table), vec![]))
    }

    pub(super) fn evaluations(&self, question: &Question<'_>) -> Result<Vec<TableEvaluations<'_>>> {
        let rules = question.referenced.iter().filter_map(|t| self.tables.get(&t.table)).flat_map(TableRules::lineage);
        let rules = rules.filter(|rules| rules.subject_to != SubjectTo::ForbidsThatNameIt);
        let tables: Vec<TableName> = rules.map(|rules| rules.facts.name.clone()).collect();
        let requester = Requester {
            principal: question.principal,
            uid: vocabulary::principal_uid(question.principal)?,
            parents: request_context::principal_parents(question.principal)?,
            request: question.request_context,
            tables,
            context: OnceCell::new(),
            declared: &self.declared,
        };
        if question.referenced.is_empty() {
            return Ok(vec![self.table_evaluations(&self.mesh, question.action, None, &requester)?]);
        }
        question
            .referenced
            .iter()
            .map(|referenced| match self.tables.get(&referenced.table) {
                Some(rules) => self.table_evaluations(rules, question.action, referenced.columns.as_ref(), &requester),
                None => Err(MeshError::internal(format!("table `{}` no longer exists", referenced.table))),
            })
            .collect()
    }

    fn table_evaluations<'e>(
        &'e self,
        rules: &'e TableRules,
        action: Action,
        columns: Option<&BTreeSet<String>>,
        requester: &Requester<'_>,
    ) -> Result<TableEvaluations<'e>> {
        let schema = || self.schema(rules);
        let find = |target: Target, column: Option<&str>| -> Result<Vec<Evaluation>> {
            let mut all: Vec<Evaluation> = Vec::new();
            for level in rules.lineage() {
                let candidates = level.policies.iter().filter_map(|at| Some((*at, self.policies.get(*at)?)));
                let facts = level.find_column(column);
                let resource = Resource { target, table: &level.facts, column, facts, schema: &schema };
                let mut found = find(&resource, requester, candidates)?;
                found
                    .retain(|new| !all.iter().any(|old| old.policy == new.policy && new.outcome.repeats(&old.outcome)));
                all.extend(found);
            }
            Ok(all)
        };
        let (of_rows, of_columns, of_explain) = match action {
            Action::Select => (Target::SelectRow, Some(Target::SelectColumn), None),
            Action::Explain => (Target::SelectRow, Some(Target::SelectColumn), Some(Target::ExplainTable)),
            Action::Describe => (Target::DescribeTable, Some(Target::DescribeColumn), None),
            Action::Manage if rules.is_mesh => (Target::ManageMesh, None, None),
            Action::Manage => (Target::ManageTable, None, None),
        };
        let mut by_column = BTreeMap::new();
        let requested =
            rules.facts.columns.iter().filter(|c| columns.is_none_or(|requested| requested.contains(&c.name)));
        for (column, target) in requested.filter_map(|c| Some((c, of_columns?))) {
            let mut found = find(target, Some(&column.name))?;
            for alias in list_aliases(&rules.facts.name, column) {
                for new in find(target, Some(alias.name))? {
                    let is_meant =
                        self.policies.get(new.policy).is_some_and(|policy| alias.is_meant_by_policy(&policy.text));
                    if is_meant
                        && !found.iter().any(|old| old.policy == new.policy && new.outcome.repeats(&old.outcome))
                    {
                        found.push(new);
                    }
                }
            }
            if !found.is_empty() {
                by_column.insert(column.name.clone(), found);
            }
        }
        let explain = of_explain.map(|target| find(target, None)).transpose()?;
        Ok(TableEvaluations { rules, rows: find(of_rows, None)?, explain, columns: by_column })
    }

    /// Attributes of the context that the policies about these tables may read; `None` if they may read all of it.
    pub(super) fn context_reads(&self, referenced: &[ReferencedTable]) -> Option<BTreeSet<&str>> {
        let mut reads = BTreeSet::new();
        let of_mesh = referenced.is_empty().then_some(&self.mesh);
        let rules =
            referenced.iter().filter_map(|t| self.tables.get(&t.table)).flat_map(TableRules::lineage).chain(of_mesh);
        for policy in rules.flat_map(|rules| &rules.policies).filter_map(|at| self.policies.get(*at)) {
            if policy.reads().whole {
                return None;
            }
            reads.extend(policy.reads().attributes.iter().map(String::as_str));
        }
        Some(reads)
    }
}
