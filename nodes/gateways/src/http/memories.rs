//! `/v1/memories`: the caller's own. Texts and ids travel in bodies, since proxies log URLs.

use greylag_protocol::Result;

use super::{
    call::Call,
    handler::{Json, JsonBody},
};
use crate::{
    identity::Need,
    memories::{self, ForgottenMemories, Memories, MemorySearch, MemorySelection, NewMemory, StoredMemory},
};

pub(super) async fn store_memory(mut call: Call, body: JsonBody<NewMemory>) -> Result<Json<StoredMemory>> {
    let session = call.session(Need::QUERY).await?;
    let request = body.read(&mut call, &session).await?;
    Json::new(&memories::store_memory(call.server.parts.front.service.as_ref(), &session, request).await?)
}

pub(super) async fn recall_memories(mut call: Call, body: JsonBody<MemorySearch>) -> Result<Json<Memories>> {
    let session = call.session(Need::QUERY).await?;
    let request = body.read(&mut call, &session).await?;
    Json::new(&memories::recall_memories(call.server.parts.front.service.as_ref(), &session, request).await?)
}

pub(super) async fn forget_memories(
    mut call: Call,
    body: JsonBody<MemorySelection>,
) -> Result<Json<ForgottenMemories>> {
    let session = call.session(Need::QUERY).await?;
    let request = body.read(&mut call, &session).await?;
    Json::new(&memories::forget_memories(call.server.parts.front.service.as_ref(), &session, request).await?)
}
