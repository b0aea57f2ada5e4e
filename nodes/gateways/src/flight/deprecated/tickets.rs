//! Job handles, prepared statements and session cookies that 3b136f7 has issued. Their fields have no names, so the
//! tuples here must never change. Those of c2e87b9 are refused: they name their owner by an id alone, which a principal
//! of another organisation may have too.

use std::time::Duration;

use greylag_protocol::{
    QueryId,
    deprecated::decode_positional,
    owner::Owner,
    principal::PrincipalKind,
    resume::ResumePoint,
    statement::{Delivery, SessionOptions},
};
use uuid::Uuid;

use crate::flight::ticket::{Purpose, Sealer, TICKET_BYTES_MAX, Ticket};

type OwnerFields = (Option<String>, PrincipalKind, String, Option<String>);
type OptionFields = (Delivery, Option<Duration>, u32, bool, Vec<String>, (u64, u64, u128), Option<QueryId>);
type TicketFields = (Purpose, Uuid, OwnerFields, u64, u64, String, OptionFields, Vec<u8>, Option<(Vec<u8>, Vec<u8>)>);

/// `None` unless it is such a ticket and its seal is genuine.
pub(crate) fn unseal_ticket(sealer: &dyn Sealer, bytes: &[u8]) -> Option<Ticket> {
    if bytes.len() > TICKET_BYTES_MAX {
        return None;
    }
    let (payload, seal): (Vec<u8>, Vec<u8>) = decode_positional(bytes)?;
    if !sealer.is_genuine(&payload, &seal) {
        return None;
    }
    let (purpose, nonce, owner, issued_unix_ms, expires_unix_ms, sql, options, schema, parameters) =
        decode_positional::<TicketFields>(&payload)?;
    let (organisation, kind, id, acts_for) = owner;
    let owner = Owner { organisation, kind, id, acts_for, issuer: None };
    let (delivery, timeout, batch_rows, resumable, search_path, (batches, rows, digest), described) = options;
    let resume = ResumePoint { batches, rows, digest };
    let options = SessionOptions {
        delivery,
        timeout,
        batch_rows,
        resumable,
        search_path,
        resume,
        described,
        ..Default::default()
    };
    Some(Ticket { purpose, nonce, owner, issued_unix_ms, expires_unix_ms, sql, options, schema, parameters })
}
