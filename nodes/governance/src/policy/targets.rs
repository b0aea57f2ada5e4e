//! Finds policies and tags whose targets do not exist. A mask with a typo in its column masks nothing, and says
//! nothing.

use std::collections::BTreeSet;

use greylag_protocol::{
    SourceName,
    ids::RESERVED_NAMES,
    level::Level,
    messages::control::TableName,
    name,
    state::{ControlState, Organisation, ResourceId, TagPlace, qualify_view},
};

use super::{
    catalog::{Catalog, TableFacts},
    mistakes::TestedName,
    pattern::{NamePattern, TablePattern},
    stored::Policy,
    vocabulary::{ISSUER, is_built_in},
};

/// Why a policy or tag has no effect, or only a part of it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AbsentTarget {
    pub reason: String,
    /// Whether it is a mistake. Otherwise it may be meant for what is still to come, as a pattern with `*` can be.
    pub is_certain: bool,
}

/// What policies and tags can name.
#[non_exhaustive]
pub struct Targets<'a> {
    state: &'a ControlState,
    catalog: &'a Catalog,
    /// The sources whose tables are all in the catalog. Of a source that is away, nothing is known to be absent.
    listed: BTreeSet<&'a str>,
    /// Set while an organisation's policy is checked. Its managers must not learn what others have, and must not keep
    /// others from changing it.
    confined_to: Option<&'a Organisation>,
}

impl<'a> Targets<'a> {
    pub fn new(state: &'a ControlState, catalog: &'a Catalog, listed: impl Iterator<Item = &'a str>) -> Self {
        Self { state, catalog, listed: listed.chain([RESERVED_NAMES[0]]).collect(), confined_to: None }
    }

    /// Returns the gravest of [`Self::list_absent`].
    pub fn check_policy(&self, policy: &Policy, reaches_tables: bool) -> Option<AbsentTarget> {
        self.list_absent(policy, reaches_tables).into_iter().min_by_key(|absent| !absent.is_certain)
    }

    /// A forbid needs all of its targets. A permit that `reaches_tables` is harmless without the others.
    pub fn list_absent(&self, policy: &Policy, reaches_tables: bool) -> Vec<AbsentTarget> {
        // A policy about writing names tables before they are created.
        if policy.is_about_writing() {
            return Vec::new();
        }
        let owner = self.state.find_owner(&ResourceId::Policy(policy.id.clone()));
        let confined_to = owner.filter(|owner| policy.check_confined(owner).is_ok());
        Self { listed: self.listed.clone(), confined_to, ..*self }.collect_absent(policy, reaches_tables)
    }

    fn collect_absent(&self, policy: &Policy, reaches_tables: bool) -> Vec<AbsentTarget> {
        let restricts = policy.is_forbid();
        let needs_all = restricts || !reaches_tables;
        let mut found: Vec<AbsentTarget> = Vec::new();
        for tables in policy.list_table_patterns().iter().filter(|_| needs_all) {
            found.extend(self.check_pattern(std::slice::from_ref(tables), None, restricts));
        }

        let mut scope = policy.list_table_patterns().to_vec();
        for entity in policy.list_entities() {
            let id = entity.id().unescaped();
            match entity.type_name().basename() {
                "Tag" if needs_all => found.extend(self.check_tag(policy, id)),
                kind @ ("Source" | "Schema" | "Table" | "Column") => {
                    let parts = name::read(id).unwrap_or_default();
                    let tables = TablePattern::of_names(&parts);
                    let column = parts.get(3).map(NamePattern::of);
                    if needs_all {
                        found.extend(self.check_pattern(std::slice::from_ref(&tables), column.as_ref(), restricts));
                    }
                    if kind == "Table" && policy.is_limited_to(&entity) {
                        scope = vec![tables];
                    }
                }
                _ => {}
            }
        }
        if scope.is_empty() {
            scope.extend(TablePattern::parse("*"));
        }
        for columns in policy.list_column_patterns() {
            found.extend(self.check_pattern(&scope, Some(columns), restricts));
        }
        for tested in policy.list_tested_names() {
            let absent = self.check_tested_name(&scope, tested);
            found.extend(absent.map(|absent| AbsentTarget { is_certain: absent.is_certain && restricts, ..absent }));
        }
        found.extend(policy.explain_empty_scope().map(|reason| AbsentTarget { reason, is_certain: true }));
        found.extend(
            self.explain_partial_effect(policy, &scope).map(|reason| AbsentTarget { reason, is_certain: false }),
        );
        found
    }

    fn check_tag(&self, policy: &Policy, tag: &str) -> Option<AbsentTarget> {
        let owner = self.state.find_owner(&ResourceId::Tag(tag.to_owned()));
        if self.confined_to.zip(owner).is_some_and(|(own, owner)| own.name != owner.name) {
            return None;
        }
        let Some(places) = self.state.governance.tags.get(tag) else {
            return Some(AbsentTarget { reason: format!("there is no tag `{tag}`"), is_certain: true });
        };
        let is_only_on_columns = !places.value.is_empty() && places.value.iter().all(|place| place.columns.is_some());
        (is_only_on_columns && policy.is_about_whole_rows()).then(|| AbsentTarget {
            reason: format!("the tag `{tag}` is only on columns, so no row or table is in it; tag their tables"),
            is_certain: true,
        })
    }

    /// Whether a pattern may be meant for a source. One organisation's broken source must not hide the mistakes in
    /// patterns for the whole mesh.
    fn may_mean(&self, pattern: &TablePattern, source: &str) -> bool {
        let owner = self.state.find_organisation(source);
        pattern.matches_source(source) && owner.is_none_or(|owner| owner.owns_subject(&pattern.to_string()))
    }

    /// Whether the patterns go beyond the organisation whose policy is checked.
    fn is_foreign(&self, tables: &[TablePattern]) -> bool {
        self.confined_to.is_some_and(|own| tables.iter().any(|pattern| !own.owns_subject(&pattern.to_string())))
    }

    fn check_tested_name(&self, scope: &[TablePattern], tested: TestedName) -> Option<AbsentTarget> {
        let check_column =
            |text: String| self.check_pattern(scope, Some(&NamePattern::of(&name::Part { text, quoted: true })), true);
        let is_declared = |name: &str| is_built_in(name) || self.state.governance.attributes.contains_key(name);
        let reason = match tested {
            TestedName::Attribute(name) if !is_declared(&name) && name != ISSUER => {
                format!("there is no attribute `{name}`")
            }
            TestedName::Tag(name) if is_declared(&name) => {
                format!("`{name}` is an attribute: write `principal has {name}`")
            }
            TestedName::Attribute(_) | TestedName::Tag(_) => return None,
            TestedName::Value(name) => return self.check_comparable(scope, &name).or_else(|| check_column(name)),
            TestedName::Column(name) => return check_column(name),
            TestedName::Table(table) => match name::read(&table).as_deref() {
                Some(parts @ [_, _, _]) => return self.check_pattern(&[TablePattern::of_names(parts)], None, true),
                _ => format!("`context.tables` has names of the form `source.schema.table`, unlike `{table}`"),
            },
            TestedName::Impossible(reason) => reason,
        };
        Some(AbsentTarget { reason, is_certain: true })
    }

    /// A row lacks the attribute of a column whose type Cedar does not have.
    fn check_comparable(&self, scope: &[TablePattern], name: &str) -> Option<AbsentTarget> {
        if self.is_foreign(scope) {
            return None;
        }
        let mut tables = self.catalog.tables().filter(|table| scope.iter().any(|pattern| pattern.matches(&table.name)));
        let table = tables.find(|table| table.column(name).is_some_and(|column| column.kind.is_none()))?;
        let reason = format!("no condition can read `{}`, because of its type", table.name.column(name));
        Some(AbsentTarget { reason, is_certain: scope.iter().all(TablePattern::is_exact) })
    }

    fn explain_partial_effect(&self, policy: &Policy, scope: &[TablePattern]) -> Option<String> {
        if policy.misses_rows() {
            return Some(
                "it does not forbid `select`, which is about rows: write `resource in Table::\"..\"`".to_owned(),
            );
        }
        if self.is_foreign(scope) {
            return None;
        }
        let mut stored = self.state.views.values().filter_map(|view| view.value.name_storage());
        let table = stored.find(|table| scope.iter().any(|pattern| pattern.is_exact() && pattern.matches(table)))?;
        (!policy.is_forbid())
            .then(|| format!("`{table}` is permitted with its inputs: share its view, and permit that"))
    }

    pub fn check_place(&self, place: &TagPlace) -> Option<AbsentTarget> {
        let tables = TablePattern::parse_stored(&place.tables)?;
        self.check_pattern(&[tables], place.columns.as_deref().map(NamePattern::new).as_ref(), true)
    }

    fn check_pattern(
        &self,
        tables: &[TablePattern],
        columns: Option<&NamePattern>,
        restricts: bool,
    ) -> Option<AbsentTarget> {
        if self.is_foreign(tables) {
            return None;
        }
        let mut views = self
            .state
            .views
            .values()
            .flat_map(|view| view.value.name_storage().into_iter().chain([view.value.name_table()]));
        if restricts
            && self.state.level < Level::GOVERNANCE
            && let Some(view) = views.find(|view| tables.iter().any(|pattern| pattern.names(view)))
        {
            let reason = format!("restricting `{view}` needs protocol level {}", Level::GOVERNANCE);
            return Some(AbsentTarget { reason, is_certain: tables.iter().all(TablePattern::is_exact) });
        }
        let matches = |table: &TableName| {
            let is_plain = !table.is_view() || self.catalog.is_shared_view(table);
            tables
                .iter()
                .any(|pattern| if is_plain { pattern.matches(table) } else { restricts && pattern.names(table) })
        };
        // The columns of some tables are read only when a statement needs them.
        let has_columns = |table: &TableFacts| {
            let mut names = table.columns.iter().flat_map(|column| column.list_names());
            table.columns.is_empty() || columns.is_none_or(|pattern| names.any(|name| pattern.matches(name)))
        };
        let mut governed = self.catalog.tables_and_ancestors().filter(|table| matches(&table.name));
        let mut away = self.state.sources.keys().map(SourceName::as_str).filter(|source| !self.listed.contains(source));

        if governed.any(has_columns) || away.any(|source| tables.iter().any(|pattern| self.may_mean(pattern, source))) {
            return None;
        }
        let written: Vec<String> = tables.iter().map(ToString::to_string).collect();
        let written = written.join(", ");
        let is_exact = tables.iter().all(TablePattern::is_exact);
        if !restricts && written.starts_with(&qualify_view("")) {
            let reason =
                format!("`{written}` is no shared view, and other views are permitted with the tables that they read");
            return Some(AbsentTarget { reason, is_certain: is_exact });
        }
        let is_listed = tables.iter().all(|pattern| self.listed.iter().any(|source| pattern.matches_source(source)));
        let reason = match columns {
            Some(columns) => format!("there is no column `{}` in `{written}`", columns.as_str()),
            None => format!("there is no table `{written}`"),
        };
        Some(AbsentTarget { reason, is_certain: is_listed && is_exact && columns.is_none_or(NamePattern::is_exact) })
    }
}
