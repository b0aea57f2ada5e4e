//! Requests and replies about memories as JSON, which HTTP and MCP share.

use greylag_protocol::{
    MeshError, Result,
    memories::{MemoryCall, MemoryReply, Recalled},
    statement::{Session, StatementService},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

const RECALLED_DEFAULT: usize = 5;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "id": "units", "text": "Berta wants weights in kilograms." })))]
pub(crate) struct NewMemory {
    /// Replaces the memory with this id. A random one if absent.
    id: Option<String>,
    text: String,
    /// Returned with it, and not searched.
    #[schema(value_type = Option<Object>)]
    metadata: Option<Map<String, Value>>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct StoredMemory {
    id: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "query": "weights" })))]
pub(crate) struct MemorySearch {
    /// The latest memories if absent.
    query: Option<String>,
    /// 5 if absent.
    #[schema(minimum = 1, maximum = 100)]
    limit: Option<usize>,
}

/// The best first.
#[derive(Serialize, ToSchema)]
pub(crate) struct Memories {
    pub memories: Vec<Memory>,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Memory {
    id: String,
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// RFC 3339.
    created: String,
    /// How similar it is to the query; at most 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<f64>,
}

/// Either `id` or `all`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "id": "units" })))]
pub(crate) struct MemorySelection {
    id: Option<String>,
    #[serde(default)]
    all: bool,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct ForgottenMemories {
    forgotten: u64,
}

pub(crate) async fn store_memory(
    service: &dyn StatementService,
    session: &Session,
    new: NewMemory,
) -> Result<StoredMemory> {
    let metadata = new.metadata.map(|members| Value::Object(members).to_string());
    match service.call_memory(session, MemoryCall::Remember { id: new.id, text: new.text, metadata }).await? {
        MemoryReply::Remembered { id } => Ok(StoredMemory { id }),
        _ => Err(reject_reply()),
    }
}

pub(crate) async fn recall_memories(
    service: &dyn StatementService,
    session: &Session,
    search: MemorySearch,
) -> Result<Memories> {
    let call = MemoryCall::Recall { query: search.query, limit: search.limit.unwrap_or(RECALLED_DEFAULT) };
    let MemoryReply::Recalled(found) = service.call_memory(session, call).await? else { return Err(reject_reply()) };
    let write = |Recalled { id, text, metadata, created_unix_us, score }| {
        let created = arrow::temporal_conversions::timestamp_us_to_datetime(created_unix_us).unwrap_or_default();
        // A mask may have made it plain text.
        let metadata = metadata.map(|text| serde_json::from_str(&text).unwrap_or(Value::String(text)));
        Memory { id, text, metadata, created: created.and_utc().to_rfc3339(), score }
    };
    Ok(Memories { memories: found.into_iter().map(write).collect() })
}

pub(crate) async fn forget_memories(
    service: &dyn StatementService,
    session: &Session,
    MemorySelection { id, all }: MemorySelection,
) -> Result<ForgottenMemories> {
    if id.is_some() == all {
        return Err(MeshError::invalid_resource("give either `id` or `all: true`"));
    }
    match service.call_memory(session, MemoryCall::Forget { id }).await? {
        MemoryReply::Forgotten { count } => Ok(ForgottenMemories { forgotten: count }),
        _ => Err(reject_reply()),
    }
}

fn reject_reply() -> MeshError {
    MeshError::internal("unexpected reply about memories")
}
