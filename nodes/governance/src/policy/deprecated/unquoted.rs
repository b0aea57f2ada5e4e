//! Names without quotes, which the first release (c2e87b9) has stored: `Column::"lake.main.people.address.zip"`. All
//! further dots are read as part of the last name.
//!
//! INVARIANT: a name never stands for two things. A table that it could mean by another reading is denied.

use std::collections::BTreeMap;

use cedar_policy::{EntityUid, Policy as CedarPolicy};
use greylag_protocol::{messages::control::TableName, name};

use crate::policy::{
    catalog::TableFacts,
    vocabulary::{check_name, find_shape, uid},
};

/// An entity in a policy's text that is not spelt as it must be today.
#[derive(Debug, Clone)]
pub struct UnquotedName {
    entity: EntityUid,
    /// How many parts a name of its type has.
    parts: usize,
}

impl UnquotedName {
    pub fn list_in(policy: &CedarPolicy) -> Vec<Self> {
        let misspelt = policy.entity_literals().into_iter().filter(|entity| check_name(entity).is_err());
        misspelt.filter_map(|entity| Some(Self { parts: find_shape(&entity)?.split('.').count(), entity })).collect()
    }

    fn text(&self) -> &str {
        self.entity.id().as_ref()
    }

    fn add_quotes(&self) -> String {
        name::dotted(self.text().splitn(self.parts, '.'))
    }

    /// What to write instead, if it could mean this table, its schema or one of its columns, but is read otherwise.
    pub fn explain_ambiguity(&self, facts: &TableFacts) -> Option<String> {
        let TableName { source, schema, table } = &facts.name;
        facts.columns.iter().find_map(|column| {
            let parts = &[source, schema, table, &column.name].map(String::as_str)[..self.parts];
            let meant = name::dotted(parts.iter().copied());
            (parts.join(".") == self.text() && meant != self.add_quotes())
                .then(|| format!("`{}` is ambiguous; if it means this one, write {meant:?}", self.entity))
        })
    }
}

pub fn quote_names(policy: CedarPolicy, names: &[UnquotedName]) -> Result<CedarPolicy, String> {
    if names.is_empty() {
        return Ok(policy);
    }
    let mut quoted = BTreeMap::new();
    for name in names {
        let entity = uid(&name.entity.type_name().to_string(), &name.add_quotes()).map_err(|error| error.message)?;
        quoted.insert(name.entity.clone(), entity);
    }
    policy.sub_entity_literals(quoted).map_err(|error| error.to_string())
}
