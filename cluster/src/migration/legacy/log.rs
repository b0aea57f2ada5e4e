//! Converts the Raft log of one node, without asking any other.
//!
//! INVARIANT: the vote and the id of every entry stay, and what the state is after an entry depends only on the entries
//! up to it. So Raft's guarantees hold across the conversion, however far each node had come.

use std::collections::BTreeSet;

use greylag_protocol::{NodeId, Result, state::ControlState, wire};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Layout,
    bincode_layout::Bincode,
    frozen::{Entry, LogId, LogMembers, Payload, SnapshotMeta, State, StoredMembers, Vote},
    postcard_layout::Postcard,
    replay::replay_command,
    transcode,
};
use crate::{
    migration::{
        log_image::{LogImage, NewLog},
        report_damage,
    },
    raft::{
        database::{Change, META_KEYS},
        types::{Reader, Written},
    },
    state::{encode_snapshot, part_for},
};

struct Log<D, N> {
    node: NodeId,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    snapshot: Option<(SnapshotMeta<N>, ControlState)>,
    entries: Vec<Entry<D, N>>,
}

/// The commands of format 3 mean what they mean today.
pub(super) fn transcode_entries(image: &LogImage) -> Result<NewLog> {
    encode_log(read_log::<Postcard>(image)?)
}

/// Those of format 1 do not, so they are applied here. The committed ones become a snapshot, and each of the last few
/// becomes the whole state after it. Also returns the members that may not vote.
pub(super) fn replay_entries(image: &LogImage) -> Result<(NewLog, BTreeSet<NodeId>)> {
    let Log { node, vote, committed, snapshot, mut entries, .. } = read_log::<Bincode>(image)?;
    let (SnapshotMeta { mut last_log_id, mut last_membership, snapshot_id }, mut state) = snapshot.unwrap_or_default();
    entries.retain(|entry| last_log_id.is_none_or(|covered| covered.index < entry.log_id.index));
    let tail = entries.split_off(entries.partition_point(|entry| Some(entry.log_id) <= committed));
    for Entry { log_id, payload } in entries {
        last_log_id = Some(log_id);
        match payload {
            Payload::Blank => {}
            Payload::Normal(command) => replay_command(&mut state, command)?,
            Payload::Membership(membership) => last_membership = StoredMembers { log_id: Some(log_id), membership },
        }
    }
    let membership = assign_readers(last_membership.membership, &state);
    let last_membership = StoredMembers { log_id: last_membership.log_id, membership };
    let mut snapshot = copy_corrected(&state);
    let mut entries = tail.into_iter().map(|entry| replay_entry(&mut state, entry)).collect::<Result<Vec<_>>>()?;
    match state.member(node).or(snapshot.member(node)) {
        // No majority counts on the entries of a node that does not vote, and the leader sends them again.
        Some(member) if member.is_edge_only() => (snapshot, entries) = (part_for(node, &snapshot), Vec::new()),
        // It had not caught up with its own admission, and may be an edge.
        None if state.mesh.is_some() && !state.removed.contains(&node) => (last_log_id, entries) = (None, Vec::new()),
        Some(_) | None => {}
    }
    let snapshot = last_log_id.map(|_| (SnapshotMeta { last_log_id, last_membership, snapshot_id }, snapshot));
    let log = Log { node, vote, committed: last_log_id, purged: last_log_id, snapshot, entries };
    let restricted = state.members.values().filter(|member| !member.may_vote());
    Ok((encode_log(log)?, restricted.map(|member| member.id).collect()))
}

fn replay_entry(
    state: &mut ControlState,
    Entry { log_id, payload }: Entry<<Bincode as Layout>::Written, String>,
) -> Result<Entry<Written, Reader>> {
    let payload = match payload {
        Payload::Blank => Payload::Blank,
        Payload::Membership(members) => Payload::Membership(assign_readers(members, state)),
        Payload::Normal(command) => {
            let before = copy_corrected(state);
            replay_command(state, command)?;
            let after = copy_corrected(state);
            if after == before { Payload::Blank } else { Payload::Normal(Written::Part(Box::new(after))) }
        }
    };
    Ok(Entry { log_id, payload })
}

fn copy_corrected(state: &ControlState) -> ControlState {
    let mut state = state.clone();
    Bincode::correct_state(&mut state);
    state
}

/// In format 1 every member received every command.
fn assign_readers(LogMembers { configs, nodes }: LogMembers<String>, state: &ControlState) -> LogMembers<Reader> {
    let reads_whole = |id: u64| {
        configs.iter().any(|voters| voters.contains(&id)) || state.member(NodeId(id)).is_some_and(|m| !m.is_edge_only())
    };
    let nodes = nodes.into_keys().map(|id| (id, if reads_whole(id) { Reader::Whole } else { Reader::Part })).collect();
    LogMembers { configs, nodes }
}

fn read_log<L: Layout>(image: &LogImage) -> Result<Log<L::Written, L::Node>> {
    let snapshot = match read_value::<L, SnapshotMeta<_>>(image.snapshot.get("meta"))? {
        Some(meta) => {
            let data = L::strip_digest(image.snapshot.get("data").map_or(&[][..], Vec::as_slice))?;
            let body = data.strip_prefix(&L::STATE_FORMAT.to_le_bytes());
            let body = body.ok_or_else(|| report_damage("its snapshot does not have the format of its release"))?;
            Some((meta, transcode(&L::decode::<State<L>>(body)?)?))
        }
        None => None,
    };
    let log = Log {
        node: NodeId(image.read_number("node")?),
        vote: read_value::<L, _>(image.meta.get("vote"))?,
        committed: read_value::<L, _>(image.meta.get("committed"))?,
        purged: read_value::<L, _>(image.meta.get("purged"))?,
        snapshot,
        entries: image.entries.iter().map(|entry| L::decode(L::strip_digest(entry)?)).collect::<Result<_>>()?,
    };
    let first = log.purged.map_or(0, |id| id.index.saturating_add(1));
    let is_whole = (first..=u64::MAX).zip(&log.entries).all(|(index, entry)| entry.log_id.index == index)
        && log.purged <= log.snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id)
        && image.meta.keys().all(|key| META_KEYS.contains(&key.as_str()));
    if is_whole { Ok(log) } else { Err(report_damage("an entry or a key is missing")) }
}

fn read_value<L: Layout, T: DeserializeOwned>(stored: Option<&Vec<u8>>) -> Result<Option<T>> {
    stored.map(|stored| L::decode(L::strip_digest(stored)?)).transpose()
}

fn encode_log<D: Serialize, N: Serialize>(log: Log<D, N>) -> Result<NewLog> {
    fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
        wire::encode(value, usize::MAX)
    }
    let entries = log.entries.iter().map(|entry| Ok((entry.log_id.index, encode(entry)?)));
    let changes = [
        log.vote.map(|vote| encode(&vote).map(Change::Vote)),
        log.committed.map(|id| encode(&id).map(Change::Committed)),
        log.purged.map(|id| Ok(Change::Purge(id.index, encode(&id)?))),
        log.snapshot.map(|(meta, state)| Ok(Change::Snapshot { meta: encode(&meta)?, data: encode_snapshot(&state)? })),
        Some(entries.collect::<Result<_>>().map(Change::Append)),
    ];
    Ok(NewLog { node: log.node, changes: changes.into_iter().flatten().collect::<Result<_>>()? })
}
