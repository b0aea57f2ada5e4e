//! The versions of a table of plain files: a version is the files as one listing has found them. Each file is looked
//! into once, however many versions it is in.
//!
//! A version is named by two digests and the time of its listing. One digest identifies the very files. The other is
//! the same for copies, so that an edge with a copy can take over, if nothing in its own has changed since that time.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use greylag_connectors_base::threads::blocking;
use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError, Result,
    versions::{FileRow, FileStatus},
};
use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

use self::files::{Outcome, Summary, Tables, build_tables, choose_format, is_assumed, summarise};
use crate::{
    Context,
    format::Format,
    layout::{Content, Group, Member, TableKey, arrange},
    store::{Listing, Place},
    table::{Table, Version, Wanted},
};

mod files;

/// Versions that are kept for the statements that have pinned them.
const VERSIONS_MAX: usize = 8;
/// The times of files advance in steps of at most this. A file is read only after the step of its last change, so that
/// every later change gives it another time.
const CLOCK_STEP_MS: i64 = 12;
/// Listings in a row, if files change before they have been looked into.
const LISTINGS_MAX: usize = 3;
/// Objects that are looked into at a time, and the local files that one thread takes at once.
const OBJECTS_MAX: usize = 16;
const SHARE_FILES: usize = 64;

struct Listed {
    /// A digest that identifies the files themselves.
    identity: u128,
    /// A digest of the files' content.
    content: u128,
    format: Format,
    files: Vec<(Member, Outcome)>,
    tables: Result<Tables>,
}

#[derive(Default)]
struct State {
    /// By the stamps of their files.
    summaries: BTreeMap<u128, Summary>,
    /// When the last listing for a statement began, and what it found.
    latest: Option<(Instant, Option<Latest>)>,
}

#[derive(Clone)]
struct Latest {
    listed: Arc<Listed>,
    /// See [`Listing::changed_ms`].
    changed_ms: Option<i64>,
}

pub(crate) struct Folder {
    context: Arc<Context>,
    place: Arc<Place>,
    key: TableKey,
    /// See [`Group::scope`].
    pub scope: Option<String>,
    /// Statements wait for each other here, and share the listing that begins after they have come.
    state: tokio::sync::Mutex<State>,
    /// The newest first.
    versions: Mutex<VecDeque<Arc<Listed>>>,
}

fn read_clock_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64)
}

impl Folder {
    pub(crate) fn new(context: &Arc<Context>, place: &Arc<Place>, key: &TableKey, scope: Option<String>) -> Self {
        let state = Default::default();
        let versions = Default::default();
        Self { context: context.clone(), place: place.clone(), key: key.clone(), scope, state, versions }
    }

    pub(crate) async fn list(context: &Context, place: &Arc<Place>, only: Option<&str>) -> Result<Listing> {
        let listing = context.store.list(place, only, context.settings.files_max).await?;
        if let Some(age_ms @ 0..CLOCK_STEP_MS) = listing.changed_ms.map(|changed_ms| read_clock_ms() - changed_ms) {
            tokio::time::sleep(Duration::from_millis((CLOCK_STEP_MS - age_ms).unsigned_abs())).await;
        }
        Ok(listing)
    }

    /// `None` if it has no table of this name.
    pub(crate) async fn find_version(&self, table: &str, wanted: &Wanted) -> Result<Option<Version>> {
        let pinned = match wanted {
            Wanted::Latest => None,
            Wanted::Pinned(name) => Some(name),
            Wanted::Past(_) => {
                let message =
                    format!("AS OF is not supported for `{table}`: only Delta and Iceberg keep past versions");
                return Err(MeshError::unsupported(message));
            }
        };
        let name_files = |listed: &Listed| format!("{:x}-{:x}", listed.content, listed.identity);
        let (files, listed_ms) = pinned.and_then(|name| name.rsplit_once('-')).unzip();
        let kept =
            files.and_then(|files| self.versions.lock().iter().find(|listed| name_files(listed) == files).cloned());
        let latest = match kept {
            Some(listed) => Some(Latest { listed, changed_ms: None }),
            None => self.list_again().await?,
        };
        let Some(Latest { listed, changed_ms }) = latest else { return Ok(None) };
        let is_older = changed_ms
            .zip(listed_ms.and_then(|ms| ms.parse::<i64>().ok()))
            .is_some_and(|(changed, then)| changed + CLOCK_STEP_MS <= then);
        if files.is_some_and(|files| {
            files != name_files(&listed) && !(is_older && files.starts_with(&format!("{:x}-", listed.content)))
        }) {
            return Err(MeshError::new(
                ErrorCode::SnapshotLost,
                format!("the files of `{table}` have changed since the statement began"),
            ));
        }
        let tables = match &listed.tables {
            Err(_) if table != self.key.1 && listed.format != Format::Xlsx => return Ok(None),
            tables => tables.as_ref().map_err(Clone::clone)?,
        };
        Ok(tables.get(table).map(|(table, _)| Version {
            table: table.clone(),
            name: pinned.cloned().unwrap_or_else(|| format!("{}-{}", name_files(&listed), read_clock_ms())),
            shown: "its files as they are when the statement begins; they cannot be pinned for longer".to_owned(),
            is_lasting: false,
            content: Some(name_files(&listed)),
        }))
    }

    /// `None` if its files are gone, or have become a lake.
    async fn list_again(&self) -> Result<Option<Latest>> {
        let asked = Instant::now();
        let mut state = self.state.lock().await;
        if let Some((_, latest)) = state.latest.as_ref().filter(|(began, _)| *began > asked) {
            return Ok(latest.clone());
        }
        let mut tries = 0;
        loop {
            let began = Instant::now();
            let Listing { entries, changed_ms } = Self::list(&self.context, &self.place, self.scope.as_deref()).await?;
            let group = arrange(&self.place, &self.context.settings, entries).groups.remove(&self.key);
            let listed = match group {
                Some(group) => self.describe(&mut state, group).await,
                None => Ok(None),
            };
            tries += 1;
            if tries == LISTINGS_MAX || !listed.as_ref().is_err_and(|error| error.code == ErrorCode::SnapshotLost) {
                let latest = listed?.map(|listed| Latest { listed, changed_ms });
                state.latest = Some((began, latest.clone()));
                return Ok(latest);
            }
        }
    }

    /// `None` if the group is no table of plain files. Fails only for what concerns no single file, or may pass.
    async fn describe(&self, state: &mut State, group: Group) -> Result<Option<Arc<Listed>>> {
        let members = match group.content {
            Content::Files(members) => members,
            Content::Lake(..) => return Ok(None),
            Content::Fault(error) => return Err(error),
        };
        let mut hasher = Xxh3::new();
        members.iter().for_each(|member| hasher.update(&member.facts.stamp.to_le_bytes()));
        let identity = hasher.digest128();
        if let Some(known) = self.versions.lock().iter().find(|listed| listed.identity == identity) {
            return Ok(Some(known.clone()));
        }
        let context = self.context.clone();
        let name = self.key.1.clone();
        let members = Arc::<[Member]>::from(members);
        let chooser = context.clone();
        let candidates = members.clone();
        let Some(format) = blocking(move || choose_format(&chooser, &candidates)).await? else { return Ok(None) };
        let files = self.summarise_all(state, &members, format).await?;
        let listed = blocking(move || {
            let mut files = files;
            let mut hasher = Xxh3::new();
            let tables = build_tables(&context, &name, format, &mut files);
            for (member, outcome) in &files {
                hasher.update(format!("{} {} {}", member.path, member.facts.bytes, outcome.get_digest()).as_bytes());
            }
            tables.iter().flatten().for_each(|(_, (table, _))| hasher.update(table.definition.as_bytes()));
            Ok(Arc::new(Listed { identity, content: hasher.digest128(), format, files, tables }))
        });
        let listed = listed.await?;
        if listed.tables.is_ok() {
            let mut versions = self.versions.lock();
            versions.truncate(VERSIONS_MAX - 1);
            versions.push_front(listed.clone());
        }
        Ok(Some(listed))
    }

    /// What has been learnt stays, also if the caller gives up.
    async fn summarise_all(
        &self,
        state: &mut State,
        members: &Arc<[Member]>,
        format: Format,
    ) -> Result<Vec<(Member, Outcome)>> {
        let stamps: std::collections::BTreeSet<u128> = members.iter().map(|member| member.facts.stamp).collect();
        state.summaries.retain(|stamp, summary| stamps.contains(stamp) && summary.has_format(format));
        let is_assumed = |at: usize| is_assumed(&self.context, members, at, format);
        let is_unknown = |at: &usize| !is_assumed(*at) && !state.summaries.contains_key(&members[*at].facts.stamp);
        let unknown: Vec<usize> = (0..members.len()).filter(is_unknown).collect();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (share, at_once) = if self.context.store.is_remote() { (1, OBJECTS_MAX) } else { (SHARE_FILES, cores) };
        let bytes = members.iter().map(|member| member.facts.bytes).sum();
        let shares: Vec<_> = unknown
            .chunks(share)
            .map(|share| {
                let context = self.context.clone();
                let name = self.key.1.clone();
                let members = members.clone();
                let share = share.to_vec();
                blocking(move || {
                    Ok(share
                        .into_iter()
                        .map(|at| (at, summarise(&context, &name, (&members, bytes), at, format)))
                        .collect::<Vec<_>>())
                })
            })
            .collect();
        let mut shares = stream::iter(shares).buffered(at_once);
        let mut failures = BTreeMap::new();
        let mut before = None;
        while let Some(share) = shares.next().await {
            for (at, summary) in share? {
                match summary {
                    Ok(summary) => {
                        drop(state.summaries.insert(members[at].facts.stamp, summary.share_columns(&mut before)))
                    }
                    Err(error) if error.class() == ErrorClass::Permanent => drop(failures.insert(at, error)),
                    Err(error) => return Err(error),
                }
            }
        }
        let outcomes = members.iter().enumerate().filter_map(|(at, member)| {
            if is_assumed(at) {
                return Some((member.clone(), Outcome::Assumed));
            }
            let read = state.summaries.get(&member.facts.stamp).cloned().map(Outcome::Read);
            Some((member.clone(), read.or_else(|| failures.remove(&at).map(Outcome::Failed))?))
        });
        Ok(outcomes.collect())
    }

    /// Returns the folder's tables by name, with `None` for one that cannot be read. If `lists_files` is set, it also
    /// returns the folder's rows of `system.files`.
    pub(crate) async fn survey(
        &self,
        group: Group,
        lists_files: bool,
    ) -> (Vec<(String, Option<Arc<Table>>)>, Vec<FileRow>) {
        let name = &self.key.1;
        let path = group.first.clone();
        let row = |status, reason| FileRow {
            table: Some(name.clone()),
            path: path.clone(),
            status,
            format: None,
            bytes: None,
            guessed: None,
            reason,
        };
        let listed = match self.describe(&mut *self.state.lock().await, group).await {
            Ok(Some(listed)) => listed,
            Ok(None) => {
                return (
                    Vec::new(),
                    vec![row(FileStatus::Skipped, Some("no extension names its format; see option `format`".into()))],
                );
            }
            Err(error) => return (vec![(name.clone(), None)], vec![row(FileStatus::Failed, Some(error.message))]),
        };
        let has_failure = listed.files.iter().any(|(_, outcome)| matches!(outcome, Outcome::Failed(_)));
        let reported = if lists_files { listed.files.as_slice() } else { &[] };
        let files = reported.iter().map(|(member, outcome)| {
            let (status, reason) = match (outcome, &listed.tables) {
                (Outcome::Failed(error), _) => (FileStatus::Failed, Some(error.message.clone())),
                (Outcome::Skipped(reason), _) => (FileStatus::Skipped, Some(reason.clone())),
                (_, Err(error)) if !has_failure => (FileStatus::Failed, Some(error.message.clone())),
                (Outcome::Read(_) | Outcome::Assumed, _) => (FileStatus::Read, None),
            };
            let of_columns = listed.tables.iter().flatten().flat_map(|(_, (_, guesses))| guesses.iter().cloned());
            let guessed = outcome.list_guesses().into_iter().chain(of_columns).collect::<Vec<_>>().join("; ");
            let path = member.facts.name.clone();
            let format = Some(listed.format.name().to_owned());
            let bytes = Some(member.facts.bytes);
            FileRow {
                path,
                format,
                bytes,
                guessed: Some(guessed).filter(|text| !text.is_empty()),
                ..row(status, reason)
            }
        });
        let tables = match &listed.tables {
            Ok(tables) => tables.iter().map(|(name, (table, _))| (name.clone(), Some(table.clone()))).collect(),
            Err(_) => vec![(name.clone(), None)],
        };
        (tables, files.collect())
    }
}
