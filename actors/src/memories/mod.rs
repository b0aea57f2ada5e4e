//! The memories of agents: remembers, recalls and forgets texts for a session's principal.
//!
//! | module | does |
//! |---|---|
//! | `calls` | answers the calls of clients |
//! | `limits` | validates ids, texts and metadata |
//! | `search`, `score` | read memories, and rank them by their similarity to a text |
//! | `write` | sends a change to the source's edge, and records it in the audit log |
//!
//! INVARIANT: each call runs a statement of its session on the table of memories before a text goes to the embedding
//! endpoint or to the source. A call is therefore admitted, authorized, charged and audited like any statement.

mod calls;
mod limits;
mod score;
mod search;
mod write;

pub(super) use self::{
    calls::run_call,
    limits::{ID_BYTES_MAX, TEXT_BYTES_MAX, check_text},
    search::{MemoryReader, SimilaritySearch},
    write::WRITES_MAX,
};
