//! Agent memory: texts that a principal stores in the mesh, and that only it can read.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::{
    Result,
    level::Level,
    name::TableName,
    owner::Owner,
    principal::{Principal, attribute},
    state::{ControlState, MEMORIES},
    text::json::quoted,
};

pub const OWNER_COLUMN: &str = "owner";
/// Of one principal.
pub const MEMORIES_MAX: u64 = 10_000;
pub const RECALLED_MAX: usize = 100;

pub enum MemoryCall {
    /// Replaces the memory with this id. `metadata` is JSON.
    Remember { id: Option<String>, text: String, metadata: Option<String> },
    /// The most similar ones; without a query, the latest.
    Recall { query: Option<String>, limit: usize },
    /// `None`: all.
    Forget { id: Option<String> },
}

pub enum MemoryReply {
    Remembered { id: String },
    Recalled(Vec<Recalled>),
    Forgotten { count: u64 },
}

pub struct Recalled {
    pub id: String,
    pub text: String,
    pub metadata: Option<String>,
    pub created_unix_us: i64,
    /// At most 1.
    pub score: Option<f64>,
}

/// Turns texts into vectors.
#[async_trait]
pub trait Embedder: Send + Sync + 'static {
    /// Only vectors of the same model are compared.
    fn get_model(&self) -> &str;
    /// Finite, and not all zero.
    async fn embed(&self, text: &str) -> Result<Vec<f32>>;
}

/// `created` grows with each row that the mesh writes, so that triggers can resume after it.
pub fn build_memory_schema() -> SchemaRef {
    let texts = [OWNER_COLUMN, "id", "text", "metadata", "model"].map(|name| (name, DataType::Utf8));
    let others = [
        ("created", DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))),
        ("embedding", DataType::List(Arc::new(Field::new("element", DataType::Float32, true)))),
    ];
    Arc::new(Schema::new(
        texts.into_iter().chain(others).map(|(name, of)| Field::new(name, of, true)).collect::<Vec<_>>(),
    ))
}

/// The value of [`OWNER_COLUMN`]. It is stored, so its form never changes. Only the subject of an issuer has a fifth
/// part.
pub fn write_owner(principal: &Principal) -> String {
    let Owner { organisation, kind, id, acts_for, issuer } = Owner::from(principal);
    let parts = [organisation.as_deref(), Some(kind.as_str()), Some(&id), acts_for.as_deref()];
    let mut parts = parts.map(|part| part.map_or("null".to_owned(), quoted)).to_vec();
    parts.extend(issuer.as_deref().map(quoted));
    format!("[{}]", parts.join(","))
}

/// Gives memories that were stored without an issuer to the subjects of one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reassignment {
    pub issuer: String,
    /// The ids whose memories move. If it is empty, those of all ids move.
    pub only: BTreeSet<String>,
    /// The ids whose memories stay.
    pub except: BTreeSet<String>,
}

impl Reassignment {
    pub fn covers(&self, id: &str) -> bool {
        (self.only.is_empty() || self.only.contains(id)) && !self.except.contains(id)
    }
}

/// Selects the memories that an administrator deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Erasure {
    /// The id of their owner, or of the person for whom their owner acts.
    pub id: String,
    /// Without an organisation, the id counts in all of them.
    pub organisation: Option<String>,
}

impl Erasure {
    /// Whether it covers the owner with these parts, as [`write_owner`] lists them.
    pub fn covers(&self, parts: &[Option<String>]) -> bool {
        let [organisation, _kind, id, person, ..] = parts else { return false };
        let has_id = [id, person].into_iter().flatten().any(|id| *id == self.id);
        has_id && (self.organisation.is_none() || self.organisation == *organisation)
    }
}

impl ControlState {
    /// The owner under which this mesh stores a principal's memories. Older nodes know no issuer.
    pub fn name_memory_owner(&self, principal: &Principal) -> String {
        let mut owner = principal.clone();
        if self.level < Level::GOVERNANCE {
            owner.attributes.remove(attribute::ISSUER);
        }
        write_owner(&owner)
    }

    pub fn find_memory_table(&self) -> Option<TableName> {
        let source = self.sources.values().find(|source| source.spec.has_memories())?;
        Some(TableName { source: source.spec.name.to_string(), schema: "main".into(), table: MEMORIES.into() })
    }

    pub fn is_memory_table(&self, table: &TableName) -> bool {
        table.table == MEMORIES && self.find_memory_table().as_ref() == Some(table)
    }
}
