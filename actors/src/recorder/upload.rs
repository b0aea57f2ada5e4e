//! Copies the journal's files to the object store, as `MESH/KIND/FILE`, and deletes the expired ones there. A file that
//! has grown replaces its object.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{Result, messages::history::HistoryKind};
use tokio::time::Instant;

use super::use_journal;
use crate::{NodeCtx, history::FileName, ports::history::HistoryStore};

const LIST_INTERVAL: Duration = Duration::from_secs(3_600);

pub fn name_folder(ctx: &NodeCtx, kind: HistoryKind) -> String {
    format!("{}/{}", ctx.mesh.id(), FileName::name_kind(kind))
}

pub fn name_object(ctx: &NodeCtx, name: FileName) -> String {
    format!("{}/{name}", name_folder(ctx, name.kind))
}

/// With their lengths, the oldest first.
pub async fn list_objects(
    ctx: &NodeCtx,
    store: &dyn HistoryStore,
    kind: HistoryKind,
) -> Result<BTreeMap<FileName, u64>> {
    let objects = store.list(&name_folder(ctx, kind)).await?.into_iter();
    let objects = objects.filter_map(|(name, bytes)| Some((FileName::parse(&name)?, bytes)));
    Ok(objects.filter(|(name, _)| name.kind == kind).collect())
}

pub struct Uploader {
    ctx: Arc<NodeCtx>,
    store: Arc<dyn HistoryStore>,
    /// What the store has, and when it was listed.
    stored: BTreeMap<FileName, u64>,
    listed: Option<Instant>,
}

impl Uploader {
    /// `None` without a store.
    pub fn new(ctx: &Arc<NodeCtx>) -> Option<Self> {
        Some(Self { ctx: ctx.clone(), store: ctx.history.parts.store.clone()?, stored: BTreeMap::new(), listed: None })
    }

    pub async fn upload_changes(&mut self) -> Result<()> {
        if self.listed.is_none_or(|at| at.elapsed() >= LIST_INTERVAL) {
            self.list_and_retire().await?;
        }
        for (name, bytes) in use_journal(&self.ctx, |journal| journal.list_files()).await? {
            if bytes > self.stored.get(&name).copied().unwrap_or_default() {
                let content = use_journal(&self.ctx, move |journal| journal.read_file(name)).await?;
                // It may have been retired meanwhile.
                if !content.is_empty() {
                    self.store.put(&name_object(&self.ctx, name), content.into()).await?;
                }
                self.stored.insert(name, bytes);
            }
        }
        Ok(())
    }

    /// Other members have a retention of their own.
    async fn list_and_retire(&mut self) -> Result<()> {
        let (ctx, state) = (&self.ctx, self.ctx.mesh.state());
        let (keep_days, now_unix_ms) = (ctx.history.parts.config.keep_days, ctx.environment.clock.unix_ms());
        self.stored.clear();
        for (kind, _) in FileName::KINDS {
            for (name, bytes) in list_objects(ctx, self.store.as_ref(), kind).await? {
                let is_ours = name.node == ctx.node || state.removed.contains(&name.node);
                if is_ours && name.has_expired(keep_days, now_unix_ms) {
                    self.store.delete(&name_object(ctx, name)).await?;
                } else if is_ours {
                    self.stored.insert(name, bytes);
                }
            }
        }
        self.listed = Some(Instant::now());
        Ok(())
    }
}
