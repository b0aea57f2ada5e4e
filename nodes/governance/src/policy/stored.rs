//! A policy as it is stored: Cedar text with Greylag's annotations, parsed and checked once.
//!
//! | annotation | meaning |
//! |---|---|
//! | `@id("name")` | its id, in files with several policies |
//! | `@tables("clinic.*.patients, lab.main.*")` | it applies to these tables only, as if no others existed |
//! | `@mode("enforce")`, `warn`, `log` | `warn` and `log` change nothing and report what they would have changed |
//! | `@mask("full")` | on a `forbid`: what it forbids is shown masked instead (see `mask.rs`) |
//! | `@columns("name, contact_*")` | with `@mask` and `resource is Row`: these columns are masked, in the rows it forbids |
//!
//! Any other annotation is rejected, so that a misspelt `@maks` does not become a policy without a mask.

use std::collections::BTreeSet;

use cedar_policy::{
    ActionConstraint, Effect, EntityUid, Policy as CedarPolicy, PolicyId, PolicySet, PrincipalConstraint,
    ResourceConstraint,
    pst::{Clause, Expr, Literal, Var},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result, messages::control::TableName, name, name::listed, obligation::Mask,
    state::Organisation,
};
use miette::Diagnostic;
use serde::{Deserialize, Serialize};

use super::{
    catalog::TableFacts,
    deprecated::unquoted::{UnquotedName, quote_names},
    mask,
    pattern::{NamePattern, TablePattern},
    residual,
    vocabulary::{self, MANAGED, READ, Target, action_name},
};

/// Longest text of a policy, bytes.
pub const POLICY_BYTES_MAX: usize = 16 << 10;

/// Deepest nesting of a policy's condition: of brackets in its text, and of operators. Cedar's evaluator returns an
/// error for what is too deep for the stack, and a `forbid` with an error forbids nothing: so this must be far below
/// any stack's limit.
pub const POLICY_DEPTH_MAX: usize = 48;

const ANNOTATIONS: [&str; 5] = ["id", "tables", "mode", "mask", "columns"];

/// Whether a policy is enforced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    #[default]
    Enforce,
    Warn,
    Log,
}

impl Mode {
    /// The value of `@mode`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Mode::Enforce => "enforce",
            Mode::Warn => "warn",
            Mode::Log => "log",
        }
    }
}

/// See the module.
#[derive(Debug, Clone)]
pub struct Policy {
    pub id: String,
    /// Cedar text, as it was written.
    pub text: String,
    pub effect: Effect,
    pub mode: Mode,
    pub mask: Option<Mask>,
    columns: Option<Vec<NamePattern>>,
    tables: Option<Vec<TablePattern>>,
    pub(super) cedar: CedarPolicy,
    /// A set of this policy only: policies are evaluated one at a time, so that one that fails can be named.
    alone: PolicySet,
    reads: ContextReads,
    /// It has no condition: it holds wherever its scope applies.
    unconditional: bool,
    /// Only a stored policy can have any.
    unquoted: Vec<UnquotedName>,
}

/// Attributes of the context that a policy's condition may read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContextReads {
    pub attributes: BTreeSet<String>,
    /// It uses the context as a whole.
    pub whole: bool,
}

/// The error for a rejected policy (GL6003), with its id and the position.
fn refused(id: &str, text: &str, at: Option<usize>, why: &str) -> MeshError {
    let place = at.map(|at| {
        let before = text.get(..at).unwrap_or(text);
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
        format!(" at line {line}, column {column}")
    });
    MeshError::new(ErrorCode::InvalidPolicy, format!("policy `{id}`{}: {why}", place.unwrap_or_default()))
}

/// The position of Cedar's error, and its message with the help text.
fn diagnosed(error: &dyn Diagnostic) -> (Option<usize>, String) {
    let at = error.labels().and_then(|mut labels| labels.next()).map(|label| label.offset());
    let help = error.help().map(|help| format!(" ({help})")).unwrap_or_default();
    (at, format!("{error}{help}"))
}

impl Policy {
    /// Parses one policy and checks everything that does not need the catalog. GL6003 if anything is wrong.
    pub fn parse(id: &str, text: &str) -> Result<Self> {
        let cedar = parse_cedar(id, text)?;
        cedar
            .entity_literals()
            .iter()
            .try_for_each(vocabulary::check_name)
            .map_err(|why| refused(id, text, None, &why))?;
        Self::from_cedar(id, text, cedar, TablePattern::parse)
    }

    /// The same for a policy that some release has accepted, whose names may lack quotes.
    pub fn parse_stored(id: &str, text: &str) -> Result<Self> {
        let cedar = parse_cedar(id, text)?;
        let unquoted = UnquotedName::list_in(&cedar);
        let cedar = quote_names(cedar, &unquoted).map_err(|why| refused(id, text, None, &why))?;
        Ok(Self { unquoted, ..Self::from_cedar(id, text, cedar, TablePattern::parse_stored)? })
    }

    fn from_cedar(
        id: &str,
        text: &str,
        cedar: CedarPolicy,
        parse_pattern: fn(&str) -> Option<TablePattern>,
    ) -> Result<Self> {
        let refuse = |why: &str| refused(id, text, None, why);
        if let Some((unknown, _)) = cedar.annotations().find(|(name, _)| !ANNOTATIONS.contains(name)) {
            return Err(refuse(&format!("`@{unknown}` is not an annotation: {}", ANNOTATIONS.join(", "))));
        }
        let mode = match cedar.annotation("mode") {
            None | Some("enforce") => Mode::Enforce,
            Some("warn") => Mode::Warn,
            Some("log") => Mode::Log,
            Some(other) => return Err(refuse(&format!("`{other}` is not a mode: enforce, warn, log"))),
        };
        let mask = cedar.annotation("mask").map(mask::parse).transpose().map_err(|why| refuse(&why))?;
        let columns =
            cedar.annotation("columns").map(|list| listed(list).into_iter().map(NamePattern::new).collect::<Vec<_>>());
        let tables = cedar
            .annotation("tables")
            .map(|list| listed(list).into_iter().map(|t| parse_pattern(t).ok_or(t)).collect::<Result<Vec<_>, &str>>())
            .transpose()
            .map_err(|wrong| {
                refuse(&format!(
                    "`{wrong}` is not a table pattern such as `source.schema.*` or `source.schema.\"a.b\"`"
                ))
            })?;
        if columns.as_ref().is_some_and(Vec::is_empty) || tables.as_ref().is_some_and(Vec::is_empty) {
            return Err(refuse("the list of tables or columns is empty"));
        }
        let alone = PolicySet::from_policies([cedar.clone()]).map_err(|e| refuse(&e.to_string()))?;
        let mut policy = Self {
            id: id.to_owned(),
            text: text.to_owned(),
            effect: cedar.effect(),
            mode,
            mask,
            columns,
            tables,
            cedar,
            alone,
            reads: ContextReads::default(),
            unconditional: false,
            unquoted: Vec::new(),
        };
        policy.check_scope().map_err(|why| refuse(&why))?;
        policy.check_condition().map_err(|why| refuse(&why))?;
        Ok(policy)
    }

    fn check_scope(&self) -> Result<(), String> {
        let is_plain = self.mask.is_none() && self.tables.is_none() && self.columns.is_none();
        if self.is_about_impersonation() {
            let is_alone = !Target::ALL.into_iter().any(|target| self.admits_action(target));
            let is_about_users = self.find_resource_type().is_none_or(|name| name == "User");
            let why =
                "`impersonate` goes with a `User` as the resource, and without other actions, `@tables` and `@mask`";
            return if is_plain && is_alone && is_about_users { Ok(()) } else { Err(why.into()) };
        }
        if self.is_about_writing() {
            let is_alone = !Target::ALL.into_iter().any(|target| self.admits_action(target));
            let is_about_places = self.find_resource_type().is_none_or(|name| name == "Table" || name == "Schema");
            let why = "actions that write go with a `Table` or `Schema` as the resource, and without other actions and `@mask`";
            return if is_alone && is_about_places && self.mask.is_none() && self.columns.is_none() {
                Ok(())
            } else {
                Err(why.into())
            };
        }
        if self.is_about_management() {
            let why = "`Managed` goes with the action `manage`, and without `@tables`, `@mask` and `@columns`";
            return if is_plain && self.admits_action(Target::ManageMesh) { Ok(()) } else { Err(why.into()) };
        }
        let only =
            |resource_type: &str| Target::ALL.iter().all(|t| t.resource_type() == resource_type || !self.may_be(*t));
        if !Target::ALL.iter().any(|target| self.may_be(*target)) {
            return Err(
                "its scope admits nothing: rows and columns are selected, tables and columns described, tables \
                        explained, tables and the mesh managed"
                    .into(),
            );
        }
        let masks = self.mask.is_some();
        if masks && self.effect == Effect::Permit {
            return Err("`@mask` is only valid on a forbid: what it forbids is shown masked".into());
        }
        if self.columns.is_some() && !(masks && only("Row")) {
            return Err("`@columns` is only valid with `@mask`, on a forbid whose scope says `resource is Row`".into());
        }
        if masks && !only("Column") && !(only("Row") && self.columns.is_some()) {
            return Err("`@mask` needs the scope `resource is Column`, or `resource is Row` with `@columns`".into());
        }
        if self.effect == Effect::Permit && only("Column") {
            return Err("columns are permitted with their rows: forbid the others with `unless`".into());
        }
        if self.cedar.entity_literals().iter().any(|uid| uid.type_name().to_string() == "Row") {
            return Err("a row cannot be named: use its columns".into());
        }
        Ok(())
    }

    /// Checks the depth, collects what it reads of the context, and checks that its conditions over rows can become a
    /// filter.
    fn check_condition(&mut self) -> Result<(), String> {
        let pst = self.cedar.to_pst().map_err(|e| e.to_string())?;
        self.unconditional = pst.body().clauses().is_empty();
        for clause in pst.body().clauses() {
            let (Clause::When(condition) | Clause::Unless(condition)) = clause;
            if depth(condition) > POLICY_DEPTH_MAX {
                return Err(format!(
                    "its condition is nested deeper than {POLICY_DEPTH_MAX}: use sets instead of chains, or split it"
                ));
            }
            if let Some(unknown_entity) = unknown_entity(condition) {
                return Err(format!(
                    "`{unknown_entity}`: only attributes and parents of principal, resource and action can be read"
                ));
            }
            read_of_context(condition, &mut self.reads);
            if self.may_be(Target::SelectRow) {
                residual::check(condition).map_err(|u| u.0)?;
            }
        }
        Ok(())
    }

    /// Whether its scope admits the target, judged by types alone.
    pub fn may_be(&self, target: Target) -> bool {
        self.find_resource_type().is_none_or(|name| name == target.resource_type()) && self.admits_action(target)
    }

    pub fn is_forbid(&self) -> bool {
        self.effect == Effect::Forbid
    }

    pub fn is_about_management(&self) -> bool {
        self.find_resource_type().is_some_and(|name| name == MANAGED)
    }

    /// Whether its scope names the action `impersonate`.
    pub fn is_about_impersonation(&self) -> bool {
        self.names_action(|name| name == vocabulary::IMPERSONATE)
    }

    /// Whether its scope names an action that writes.
    pub fn is_about_writing(&self) -> bool {
        self.names_action(vocabulary::is_writing)
    }

    pub(super) fn names_action(&self, is_sought: impl Fn(&str) -> bool) -> bool {
        let is_it = |action: &EntityUid| is_sought(action.id().unescaped());
        match self.cedar.action_constraint() {
            ActionConstraint::Any => false,
            ActionConstraint::In(actions) => actions.iter().any(is_it),
            ActionConstraint::Eq(action) => is_it(&action),
        }
    }

    /// Whether it is a forbid whose scope limits neither the action nor the tables.
    pub(super) fn forbids_every_action(&self) -> bool {
        self.effect == Effect::Forbid
            && self.tables.is_none()
            && self.cedar.action_constraint() == ActionConstraint::Any
    }

    /// GL2003 unless it is only about the organisation's tables, and permits nothing to others.
    pub fn check_confined(&self, owner: &Organisation) -> Result<()> {
        let Organisation { name, prefix, .. } = owner;
        let refuse = |why: String| Err(owner.refuse(&format!("policy `{}`: {why}", self.id)));
        let tables = listed(self.cedar.annotation("tables").unwrap_or("*"));
        if !tables.into_iter().all(|pattern| owner.owns_subject(pattern)) {
            return refuse(format!("it needs `@tables` with own sources only, such as `{prefix}_*.*.*`"));
        }
        let is_own = |uid: &EntityUid| match uid.type_name().basename() {
            "Organisation" => uid.id().unescaped() == name,
            _ => owner.owns_name(uid.id().unescaped()),
        };
        use PrincipalConstraint::{Eq, In, IsIn};
        match self.cedar.principal_constraint() {
            Eq(uid) | In(uid) | IsIn(_, uid) if is_own(&uid) => Ok(()),
            _ if self.effect == Effect::Forbid => Ok(()),
            _ => refuse(format!("its scope needs `principal in Organisation::{name:?}`, or a name `{prefix}/...`")),
        }
    }

    pub(super) fn find_resource_type(&self) -> Option<String> {
        match self.cedar.resource_constraint() {
            ResourceConstraint::Any | ResourceConstraint::In(_) => None,
            ResourceConstraint::Eq(uid) => Some(uid.type_name().to_string()),
            ResourceConstraint::Is(type_name) | ResourceConstraint::IsIn(type_name, _) => Some(type_name.to_string()),
        }
    }

    pub(super) fn admits_action(&self, target: Target) -> bool {
        let is_action = |uid: &EntityUid| {
            let name: &str = uid.id().as_ref();
            name == action_name(target.action())
                || (name == READ && !matches!(target, Target::ManageMesh | Target::ManageTable))
        };
        match self.cedar.action_constraint() {
            ActionConstraint::Any => true,
            ActionConstraint::In(uids) => uids.iter().any(is_action),
            ActionConstraint::Eq(uid) => is_action(&uid),
        }
    }

    /// Whether `@tables` includes the table.
    pub fn is_about(&self, table: &TableName) -> bool {
        self.tables.as_ref().is_none_or(|patterns| patterns.iter().any(|p| p.matches(table)))
    }

    /// Whether its scope admits this resource with these ancestors.
    pub fn reaches(&self, resource: &EntityUid, ancestors: &[EntityUid]) -> bool {
        let inside = |uid: &EntityUid| uid == resource || ancestors.contains(uid);
        match self.cedar.resource_constraint() {
            ResourceConstraint::Any => true,
            ResourceConstraint::Eq(uid) => uid == *resource,
            ResourceConstraint::In(uid) => inside(&uid),
            ResourceConstraint::Is(type_name) => type_name == *resource.type_name(),
            ResourceConstraint::IsIn(type_name, uid) => type_name == *resource.type_name() && inside(&uid),
        }
    }

    /// Whether its scope admits this principal with these parents.
    pub fn concerns(&self, principal: &EntityUid, parents: &std::collections::HashSet<EntityUid>) -> bool {
        let inside = |uid: &EntityUid| uid == principal || parents.contains(uid);
        match self.cedar.principal_constraint() {
            PrincipalConstraint::Any => true,
            PrincipalConstraint::Eq(uid) => uid == *principal,
            PrincipalConstraint::In(uid) => inside(&uid),
            PrincipalConstraint::Is(type_name) => type_name == *principal.type_name(),
            PrincipalConstraint::IsIn(type_name, uid) => type_name == *principal.type_name() && inside(&uid),
        }
    }

    /// Whether its mask applies to this column. Without `@columns`, the scope decides.
    pub fn names_column(&self, column: &str) -> bool {
        self.columns.as_ref().is_some_and(|patterns| patterns.iter().any(|p| p.matches(column)))
    }

    /// Why it cannot be applied to this table, if one of its names might mean the table but is read otherwise.
    pub(super) fn explain_ambiguity(&self, table: &TableFacts) -> Option<String> {
        self.unquoted.iter().find_map(|name| name.explain_ambiguity(table))
    }

    /// The id in the text's own `@id`.
    pub fn named(&self) -> Option<&str> {
        self.cedar.annotation("id")
    }

    /// Patterns of `@tables`; `None`: any table.
    pub fn tables(&self) -> Option<String> {
        self.cedar.annotation("tables").map(|list| listed(list).join(", "))
    }

    /// Whether it names a view or stored table: in `@tables`, as an entity, or by a tag.
    pub(super) fn names(&self, table: &TableFacts) -> bool {
        let is_named_by = |entity: EntityUid| {
            let id = entity.id().unescaped();
            match entity.type_name().basename() {
                "Tag" => table.tags.contains(id) || table.columns.iter().any(|column| column.tags.contains(id)),
                "Source" | "Schema" | "Table" | "Column" => {
                    TablePattern::of_names(&name::read(id).unwrap_or_default()).names(&table.name)
                }
                _ => false,
            }
        };
        self.list_table_patterns().iter().any(|pattern| pattern.names(&table.name))
            || self.list_entities().into_iter().any(is_named_by)
    }

    pub(super) fn list_table_patterns(&self) -> &[TablePattern] {
        self.tables.as_deref().unwrap_or_default()
    }

    pub(super) fn list_column_patterns(&self) -> &[NamePattern] {
        self.columns.as_deref().unwrap_or_default()
    }

    /// Lists the entities that its scope and conditions name.
    pub(super) fn list_entities(&self) -> Vec<EntityUid> {
        self.cedar.entity_literals()
    }

    /// Whether its scope admits only resources in this entity.
    pub(super) fn is_limited_to(&self, entity: &EntityUid) -> bool {
        match self.cedar.resource_constraint() {
            ResourceConstraint::In(uid) | ResourceConstraint::IsIn(_, uid) => uid == *entity,
            _ => false,
        }
    }

    pub(super) fn alone(&self) -> &PolicySet {
        &self.alone
    }

    pub fn is_unconditional(&self) -> bool {
        self.unconditional
    }

    pub fn reads(&self) -> &ContextReads {
        &self.reads
    }

    /// GL6003 for an error of Cedar's validator, on a table or the mesh.
    pub(super) fn invalid(&self, table: Option<&TableName>, error: &dyn Diagnostic) -> MeshError {
        let (at, why) = diagnosed(error);
        let advice = if why.contains("not found") {
            "; where it is about rows only, its scope says `resource is Row`, and so for columns"
        } else {
            ""
        };
        let place = table.map_or_else(|| "on the mesh".to_owned(), |table| format!("on table `{table}`"));
        refused(&self.id, &self.text, at, &format!("{place}: {why}{advice}"))
    }
}

fn parse_cedar(id: &str, text: &str) -> Result<CedarPolicy> {
    check_text(id, text)?;
    CedarPolicy::parse(Some(PolicyId::new(id)), text).map_err(|errors| {
        let (at, why) = errors.iter().next().map_or_else(|| (None, errors.to_string()), |e| diagnosed(e));
        refused(id, text, at, &why)
    })
}

/// Parses a file of policies, each with its `@id`.
pub fn parse_policies(text: &str) -> Result<Vec<Policy>> {
    check_brackets("<file>", text)?;
    let set: PolicySet = text.parse().map_err(|errors: cedar_policy::ParseErrors| {
        let (at, why) = errors.iter().next().map_or_else(|| (None, errors.to_string()), |e| diagnosed(e));
        refused("<file>", text, at, &why)
    })?;
    let mut policies = Vec::new();
    let mut ids = BTreeSet::new();
    let mut in_order: Vec<&CedarPolicy> = set.policies().collect();
    in_order.sort_by_key(|p| p.id().to_string().trim_start_matches("policy").parse::<u64>().unwrap_or(u64::MAX));
    for cedar in in_order {
        let Some(id) = cedar.annotation("id").filter(|id| !id.is_empty()) else {
            return Err(refused("<file>", text, None, "every policy in a file needs an `@id`"));
        };
        if !ids.insert(id.to_owned()) {
            return Err(refused(id, text, None, "its `@id` is used twice"));
        }
        policies.push(Policy::parse(id, &cedar.to_string())?);
    }
    Ok(policies)
}

/// Checks the length and the nesting of brackets, before any parser runs.
fn check_text(id: &str, text: &str) -> Result<()> {
    if id.is_empty() || id.len() > 128 {
        return Err(refused(id, text, None, "an id must have 1 to 128 characters"));
    }
    if text.len() > POLICY_BYTES_MAX {
        return Err(refused(id, text, None, &format!("it is longer than {POLICY_BYTES_MAX} bytes")));
    }
    check_brackets(id, text)
}

/// Counts brackets outside of strings and comments.
fn check_brackets(id: &str, text: &str) -> Result<()> {
    let (mut open, mut in_text, mut in_comment, mut last) = (0usize, false, false, b' ');
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'\n' => in_comment = false,
            _ if in_comment => {}
            // An escaped backslash does not escape the next character.
            b'\\' if in_text && last == b'\\' => {
                last = b' ';
                continue;
            }
            b'"' if !(in_text && last == b'\\') => in_text = !in_text,
            _ if in_text => {}
            b'/' if last == b'/' => in_comment = true,
            b'(' | b'[' | b'{' => open += 1,
            b')' | b']' | b'}' => open = open.saturating_sub(1),
            _ => {}
        }
        last = byte;
        if open > POLICY_DEPTH_MAX {
            return Err(refused(id, text, Some(at), &format!("brackets are nested deeper than {POLICY_DEPTH_MAX}")));
        }
    }
    Ok(())
}

/// Direct operands of an expression.
pub(super) fn parts(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::UnaryOp { expr, .. } | Expr::GetAttr { expr, .. } | Expr::HasAttr { expr, .. } => vec![expr],
        Expr::Like { expr, .. } => vec![expr],
        Expr::BinaryOp { left, right, .. } => vec![left, right],
        Expr::Is { expr, in_expr, .. } => std::iter::once(expr).chain(in_expr).map(|e| &**e).collect(),
        Expr::IfThenElse { cond, then_expr, else_expr } => vec![cond, then_expr, else_expr],
        Expr::Set(all) => all.iter().map(|e| &**e).collect(),
        Expr::Record(all) => all.values().map(|e| &**e).collect(),
        _ => vec![],
    }
}

fn depth(expr: &Expr) -> usize {
    1 + parts(expr).into_iter().map(depth).max().unwrap_or(0)
}

/// Finds an expression that reads attributes, parents or tags of an entity named in the text, which are not known.
fn unknown_entity(expr: &Expr) -> Option<&Expr> {
    use cedar_policy::pst::BinaryOp as B;
    let named = |e: &Expr| match e {
        Expr::Literal(Literal::EntityUID(uid)) => uid.ty.0.id.as_str() != "Action",
        Expr::IfThenElse { .. } => parts(e).into_iter().any(|p| matches!(p, Expr::Literal(Literal::EntityUID(_)))),
        _ => false,
    };
    let here = match expr {
        Expr::GetAttr { expr: of, .. } | Expr::HasAttr { expr: of, .. } => named(of),
        Expr::Is { expr: of, in_expr: Some(_), .. } => named(of),
        Expr::BinaryOp { op: B::In | B::HasTag | B::GetTag, left, .. } => named(left),
        _ => false,
    };
    if here { Some(expr) } else { parts(expr).into_iter().find_map(unknown_entity) }
}

fn read_of_context(expr: &Expr, reads: &mut ContextReads) {
    match expr {
        Expr::GetAttr { expr: of, attr } if matches!(**of, Expr::Var(Var::Context)) => {
            reads.attributes.insert(attr.to_string());
        }
        Expr::HasAttr { expr: of, attrs } if matches!(**of, Expr::Var(Var::Context)) => {
            reads.attributes.insert(attrs.head.to_string());
        }
        Expr::Var(Var::Context) => reads.whole = true,
        other => parts(other).into_iter().for_each(|part| read_of_context(part, reads)),
    }
}
