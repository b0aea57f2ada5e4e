//! Reads one kind of record from the whole mesh: from each node that answers, and from the object store what no such
//! node has on its disk. A node that does not answer the first request is left out, as in other system tables.
//!
//! INVARIANT: a statement or attempt is returned once, with its latest record.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::join_all, stream, stream::BoxStream};
use greylag_protocol::{
    NodeId, QueryId, Result,
    messages::history::{Cursor, HistoryKind, HistoryPage, HistoryReply, HistoryRequest, Selection, Span},
    state::{Member, MemberStatus},
};
use memchr::memmem;
use tokio::time::{Duration, timeout};

use super::{
    serve::{ask_node, reject_reply},
    upload::{list_objects, name_object},
};
use crate::{
    NodeCtx,
    history::{FileName, Record, RunningKey, block::split_blocks},
};

/// A record is written at most this long after its time, milliseconds: no statement runs for longer.
const DELAY_MS_MAX: u64 = 13 * 3_600_000;
/// Difference between the clocks of two nodes, milliseconds.
const SKEW_MS_MAX: u64 = 600_000;
/// Longest wait for the listing of the store.
const LIST_MAX: Duration = Duration::from_secs(5);
/// Larger than any file that a node writes, bytes.
const OBJECT_BYTES_MAX: u64 = 8 << 20;
/// Pages of one node: more than its files can fill, unless it is hostile.
const PAGES_MAX: usize = 100_000;

/// Batches of the selected records and maybe of others, in no particular order.
pub fn scan_records<R: Record>(ctx: Arc<NodeCtx>, selection: Selection) -> BoxStream<'static, Result<Vec<R>>> {
    let scan = stream::once(Scan::<R>::begin(ctx, narrow_span(selection, R::KIND)));
    scan.map_ok(|scan| stream::try_unfold(scan, Scan::read_next)).try_flatten().boxed()
}

/// The id of a query contains the time at which it was made.
fn narrow_span(selection: Selection, kind: HistoryKind) -> Selection {
    let Some((secs, _)) = selection.query.and_then(|query| query.0.get_timestamp()).map(|made| made.to_unix()) else {
        return selection;
    };
    // A restart records the statements that it finds unfinished, however long ago that was.
    let last = if kind == HistoryKind::Audit { u64::MAX } else { secs * 1_000 + DELAY_MS_MAX };
    Selection {
        span: selection.span.intersect(Span { first: (secs * 1_000).saturating_sub(SKEW_MS_MAX), last }),
        ..selection
    }
}

/// Those that can be read and may be about this query.
pub fn parse_lines<R: Record>(lines: &[u8], query: Option<QueryId>) -> Vec<R> {
    let query = query.map(|query| query.to_string()).unwrap_or_default();
    let query = memmem::Finder::new(&query);
    let mut begin = 0;
    let lines = memchr::memchr_iter(b'\n', lines).map(|end| &lines[std::mem::replace(&mut begin, end + 1)..end]);
    lines.filter(|line| query.find(line).is_some()).filter_map(|line| serde_json::from_slice(line).ok()).collect()
}

/// What is still to be read. A record that was written while something ran comes before the one of its end.
enum Part {
    Object(FileName),
    /// Records of what runs now, if `is_live`.
    Blocks {
        node: NodeId,
        blocks: Bytes,
        is_live: bool,
    },
    Page {
        node: NodeId,
        from: Cursor,
        count: usize,
    },
}

struct Scan<R> {
    ctx: Arc<NodeCtx>,
    selection: Selection,
    parts: VecDeque<Part>,
    /// When the process of each node that has answered started.
    started: BTreeMap<NodeId, u64>,
    /// Returned last, unless the record of their end is found.
    unfinished: BTreeMap<RunningKey, R>,
}

impl<R: Record> Scan<R> {
    async fn begin(ctx: Arc<NodeCtx>, selection: Selection) -> Result<Self> {
        let state = ctx.mesh.state();
        // A restricted member runs no statements, and is not trusted to report any.
        let is_asked = |member: &&Member| {
            member.id == ctx.node
                || member.status != MemberStatus::Down && (R::KIND == HistoryKind::Load || !member.is_restricted())
        };
        let nodes: Vec<NodeId> = state.members.values().filter(is_asked).map(|member| member.id).collect();
        let mut scan =
            Self { ctx, selection, parts: VecDeque::new(), started: BTreeMap::new(), unfinished: BTreeMap::new() };
        let mut oldest = BTreeMap::new();
        for (node, page) in nodes.iter().zip(join_all(nodes.iter().map(|node| scan.read_page(*node, None))).await) {
            let mut page = match page {
                Err(error) if *node == scan.ctx.node => return Err(error),
                Err(_) => continue,
                Ok(page) => page,
            };
            scan.started.insert(*node, page.started_unix_ms);
            let is_own = |id: &NodeId| id == node || state.removed.contains(id);
            oldest.extend(std::mem::take(&mut page.oldest_unix_ms).into_iter().filter(|(id, _)| is_own(id)));
            let running = std::mem::take(&mut page.running).into();
            scan.parts.push_back(Part::Blocks { node: *node, blocks: running, is_live: true });
            scan.parts.extend(split_page(*node, page, 1));
        }
        for name in scan.list_stored(&oldest).await.into_iter().rev() {
            scan.parts.push_front(Part::Object(name));
        }
        Ok(scan)
    }

    /// The objects that are older than what the nodes have, the oldest first.
    async fn list_stored(&self, oldest: &BTreeMap<NodeId, u64>) -> Vec<FileName> {
        let Some(store) = self.ctx.history.parts.store.as_deref().filter(|_| R::KIND != HistoryKind::Audit) else {
            return Vec::new();
        };
        let is_needed = |name: &FileName| {
            let writing = name.get_writing_span();
            let possible = Span { first: writing.first.saturating_sub(DELAY_MS_MAX), ..writing };
            possible.overlaps(self.selection.span) && oldest.get(&name.node).is_none_or(|at| name.begun_unix_ms < *at)
        };
        // A store that does not answer is left out like a node. Uploads fail too, and report that.
        let objects = timeout(LIST_MAX, list_objects(&self.ctx, store, R::KIND)).await.ok().and_then(Result::ok);
        objects.unwrap_or_default().into_keys().filter(is_needed).collect()
    }

    async fn read_page(&self, node: NodeId, from: Option<Cursor>) -> Result<HistoryPage> {
        let request = HistoryRequest::ReadPage { kind: R::KIND, selection: self.selection, from };
        match ask_node(&self.ctx, node, request).await? {
            HistoryReply::Page(page) => Ok(page),
            _ => Err(reject_reply(node)),
        }
    }

    async fn read_next(mut self) -> Result<Option<(Vec<R>, Self)>> {
        while let Some(part) = self.parts.pop_front() {
            match part {
                Part::Page { node, count: PAGES_MAX, .. } => return Err(reject_reply(node)),
                Part::Page { node, from, count } => {
                    let page = self.read_page(node, Some(from)).await?;
                    split_page(node, page, count + 1).rev().for_each(|part| self.parts.push_front(part));
                }
                Part::Object(name) => {
                    let Some(store) = self.ctx.history.parts.store.clone() else { continue };
                    let blocks = store.get(&name_object(&self.ctx, name), OBJECT_BYTES_MAX).await?.unwrap_or_default();
                    self.parts.push_front(Part::Blocks { node: name.node, blocks, is_live: false });
                }
                Part::Blocks { node, blocks, is_live } => {
                    let Some(block) = split_blocks(&blocks).next() else { continue };
                    self.parts.push_front(Part::Blocks { node, blocks: blocks.slice(block.bytes.len()..), is_live });
                    let lines = block.span.overlaps(self.selection.span).then(|| block.inflate()).flatten();
                    let records = parse_lines(&lines.unwrap_or_default(), self.selection.query);
                    let finished = self.hold_back_unfinished(node, records, is_live);
                    // A long search can be stopped.
                    tokio::task::consume_budget().await;
                    if !finished.is_empty() {
                        return Ok(Some((finished, self)));
                    }
                }
            }
        }
        let rest: Vec<R> = std::mem::take(&mut self.unfinished).into_values().collect();
        Ok((!rest.is_empty()).then_some((rest, self)))
    }

    fn hold_back_unfinished(&mut self, node: NodeId, records: Vec<R>, is_live: bool) -> Vec<R> {
        let started = self.started.get(&node).copied().unwrap_or(u64::MAX);
        let mut finished = Vec::new();
        for mut record in records.into_iter().filter(|record| self.selection.span.contains(record.get_unix_ms())) {
            record.set_sender(node);
            match record.get_running_key() {
                Some(key) if is_live => drop(self.unfinished.insert(key, record)),
                Some(key) if record.is_running() => {
                    // The current process has reported what it still runs.
                    if record.get_unix_ms() < started {
                        record.mark_lost();
                        self.unfinished.entry(key).or_insert(record);
                    }
                }
                key => {
                    key.and_then(|key| self.unfinished.remove(&key));
                    finished.push(record);
                }
            }
        }
        finished
    }
}

fn split_page(node: NodeId, page: HistoryPage, count: usize) -> impl DoubleEndedIterator<Item = Part> {
    let next = page.next.map(|from| Part::Page { node, from, count });
    [Part::Blocks { node, blocks: page.blocks.into(), is_live: false }].into_iter().chain(next)
}
