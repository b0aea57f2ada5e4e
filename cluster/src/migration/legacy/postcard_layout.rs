//! The formats from commit 3b136f7: state 9, log 3 and identity 3, in postcard and with digests.

use greylag_protocol::Result;
use serde::de::DeserializeOwned;

use super::{
    Layout, Stored,
    frozen::{
        ApiKey, AttributeKind, AuditHead, Command, Grant, LeaseId, Principal, QuotaKey, Settings, SourceSpec, State,
        TagPlace, Texts, stored,
    },
};
use crate::{digest::unchanged, migration::report_damage};

pub(super) struct Postcard;

impl Layout for Postcard {
    const STATE_FORMAT: u16 = 9;
    type Added<T: Stored> = T;
    type MaskSalt = ();
    type Grant = Grant;
    type FoundingToken = JoinToken;
    type Put = Put;
    type Delete = Delete;
    type Govern = Govern;
    type Quota = QuotaCommand;
    type Written = Written;
    type Node = Reader;

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
        let (value, rest) = postcard::take_from_bytes(bytes).map_err(report_damage)?;
        if rest.is_empty() { Ok(value) } else { Err(report_damage("a value has trailing bytes")) }
    }

    fn strip_digest(stored: &[u8]) -> Result<&[u8]> {
        unchanged(stored).ok_or_else(|| report_damage("a value has changed since it was written"))
    }
}

stored! {
    pub(super) enum Written { Command(Box<Command<Postcard>>), Part(Box<State<Postcard>>) }
    pub(super) enum Reader { Whole, Part }
    pub(super) struct JoinToken { ca_pin: Option<[u8; 32]>, id: String, secret: Vec<u8> }
    pub(super) struct Put { resource: Resource, expect_version: Option<u64>, by: String, now_unix_ms: u64 }
    pub(super) struct Delete { id: ResourceId, by: String, now_unix_ms: u64 }
    pub(super) enum Govern {
        PutKey { key: Box<ApiKey> },
        RevokeKey { id: String, now_unix_ms: u64 },
        KeysUsed { uses: Vec<(String, u64)> },
        AuditHead { head: AuditHead },
        PutBearer { token: Box<BearerToken> },
        RevokeBearer { id: String, now_unix_ms: u64 },
    }
    pub(super) enum QuotaCommand {
        Lease { key: QuotaKey, lease: LeaseId, need: u64, want: u64, now_unix_ms: u64 },
        Report { key: QuotaKey, lease: LeaseId, spent: u64, closed: bool, kept: u64 },
    }
    enum Resource {
        Source(SourceSpec),
        Policy { id: String, text: String },
        Tag { tag: String, places: Vec<TagPlace> },
        Attribute { name: String, kind: AttributeKind },
        Governance(Settings),
        Quota { key: QuotaKey, limit: u64 },
        View(View),
    }
    enum ResourceId {
        Source(String), Policy(String), Tag(String), Attribute(String), Governance, Quota(QuotaKey), View(String),
    }
    pub(super) struct ResourceChange { id: ResourceId, by: String, at_unix_ms: u64, resource: Option<Resource> }
    pub(super) struct View {
        name: String, sql: String, description: Option<String>, measures: Texts, query: Option<ViewQuery>,
    }
    struct ViewQuery { text: String, tables: Vec<TableName>, depth: u32, columns: Vec<u8> }
    struct TableName { source: String, schema: String, table: String }
    pub(super) struct BearerToken {
        id: String, principal: Principal, created_by: String, created_unix_ms: u64, expires_unix_ms: u64,
        revoked_unix_ms: Option<u64>, last_used_unix_ms: Option<u64>,
    }
}
