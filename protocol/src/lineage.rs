//! Which columns of which tables go into the columns of a query.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::name::TableName;

/// Most origins that are kept for all columns of one table. Further ones are left out.
pub const ORIGINS_MAX: usize = 1_000;

/// A column from whose values those of another one are computed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ColumnOrigin {
    pub table: TableName,
    pub column: String,
    pub derivation: Derivation,
}

/// What happens to the values on their way. Of two steps, the greater one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Derivation {
    Copied,
    Computed,
    Aggregated,
}

pub type Origins = BTreeSet<ColumnOrigin>;

/// What the plan of a query says about its columns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryLineage {
    /// All tables that it reads, also those that only select its rows.
    pub tables: BTreeSet<TableName>,
    /// The names of its columns, and the origins of each.
    pub names: Vec<String>,
    pub columns: Vec<Origins>,
    /// Whether it returns all rows of one table, with some of its columns as they are.
    pub is_copy: bool,
    /// The positions of the columns that are constants without a cast.
    pub literals: BTreeSet<usize>,
    /// Whether a volatile function such as `random()` decides which rows it returns.
    pub selects_by_chance: bool,
}

/// Where the rows of a table or view have come from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    pub tables: BTreeSet<TableName>,
    /// The keys are the names of the columns that have any origins.
    pub columns: BTreeMap<String, Origins>,
}

impl ColumnOrigin {
    pub fn new(table: TableName, column: &str, derivation: Derivation) -> Self {
        Self { table, column: column.to_owned(), derivation }
    }

    /// Returns the origin of values that have taken one more step.
    pub fn derive(&self, step: Derivation) -> Self {
        Self { derivation: self.derivation.max(step), ..self.clone() }
    }
}

impl Derivation {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Copied => "copied",
            Self::Computed => "computed",
            Self::Aggregated => "aggregated",
        }
    }
}

impl QueryLineage {
    /// Gives these names to the query's columns from a position on.
    pub fn name_columns<'a>(self, first: usize, names: impl Iterator<Item = &'a String>) -> Lineage {
        let columns = names.cloned().zip(self.columns.into_iter().skip(first)).collect();
        let mut lineage = Lineage::default();
        lineage.merge(&Lineage { tables: self.tables, columns });
        lineage
    }
}

impl Lineage {
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.columns.is_empty()
    }

    /// Adds the origins of further rows, up to [`ORIGINS_MAX`].
    pub fn merge(&mut self, other: &Self) {
        self.tables.extend(other.tables.iter().cloned());
        while self.tables.len() > ORIGINS_MAX {
            self.tables.pop_last();
        }
        let mut count: usize = self.columns.values().map(BTreeSet::len).sum();
        for (column, origins) in &other.columns {
            for origin in origins {
                if count < ORIGINS_MAX && self.columns.entry(column.clone()).or_default().insert(origin.clone()) {
                    count += 1;
                }
            }
        }
    }

    /// Puts the origins of a table in its place.
    pub fn replace_table(&mut self, table: &TableName, own: &Self) {
        if !self.tables.remove(table) {
            return;
        }
        let mut inherited = Self { tables: own.tables.clone(), ..Self::default() };
        for (column, origins) in &mut self.columns {
            for origin in origins.extract_if(.., |origin| origin.table == *table) {
                let earlier = own.columns.get(&origin.column).into_iter().flatten();
                let derived = earlier.map(|earlier| earlier.derive(origin.derivation));
                inherited.columns.entry(column.clone()).or_default().extend(derived);
            }
        }
        self.columns.retain(|_, origins| !origins.is_empty());
        self.merge(&inherited);
    }
}
