//! Schemas by the content of their listings. Principals who see the same share one, which is built once, and a change
//! of policies or tables leads to another.
//!
//! The key is the content of the caller's listing of tables, because what a principal sees can also depend on the time.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use greylag_protocol::{
    MeshError, Result,
    statement::{Session, StatementService},
};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::{task::spawn_blocking, time::Instant};

use super::{
    listing::{ENTRIES_MAX, Listing},
    schema::Schema,
    threads::Threads,
};

/// Together they have at most [`ENTRIES_MAX`] columns.
const SCHEMAS_MAX: usize = 64;
/// Schemas that are built at the same time.
const BUILDING_MAX: usize = 2;
/// For how long a caller's last listing counts as recent, and for how many callers.
const RECENT_AGE_MAX: Duration = Duration::from_secs(2);
const CALLERS_MAX: usize = 4_096;

type Digest = Vec<u8>;
type Building = Shared<BoxFuture<'static, Result<Arc<Schema>>>>;

pub(super) struct Cache {
    service: Arc<dyn StatementService>,
    threads: Threads,
    /// The least recently used comes first.
    schemas: Mutex<VecDeque<Cached>>,
    /// When each caller's last listing began, and its digest.
    recent: Mutex<BTreeMap<Digest, (Instant, Digest)>>,
}

struct Cached {
    digest: Digest,
    entries: usize,
    schema: Building,
}

impl Cache {
    pub(super) fn new(service: Arc<dyn StatementService>) -> Self {
        Self { service, threads: Threads::new(BUILDING_MAX), schemas: Mutex::default(), recent: Mutex::default() }
    }

    /// The caller's schema as of now.
    pub(super) async fn load_schema(&self, session: &Session) -> Result<Arc<Schema>> {
        let began = Instant::now();
        let listing = Listing::read(self.service.as_ref(), session).await?;
        self.note_listing(session, began, &listing);
        let building = self.find_or_build(listing);
        building.await
    }

    /// The schema that this caller had a moment ago.
    pub(super) async fn find_recent(&self, session: &Session) -> Option<Arc<Schema>> {
        let (began, digest) = self.recent.lock().get(&identify_caller(session)).cloned()?;
        let building = find_schema(&mut self.schemas.lock(), &digest).filter(|_| began.elapsed() < RECENT_AGE_MAX)?;
        building.await.ok()
    }

    fn note_listing(&self, session: &Session, began: Instant, listing: &Listing) {
        let (caller, mut recent) = (identify_caller(session), self.recent.lock());
        if recent.len() >= CALLERS_MAX {
            recent.clear();
        }
        if recent.get(&caller).is_none_or(|(other, _)| *other <= began) {
            recent.insert(caller, (began, listing.digest.clone()));
        }
    }

    fn find_or_build(&self, listing: Listing) -> Building {
        let mut schemas = self.schemas.lock();
        if let Some(found) = find_schema(&mut schemas, &listing.digest) {
            return found;
        }
        let (digest, entries, threads) = (listing.digest.clone(), listing.rows, self.threads.clone());
        // A task of its own, so that it ends also if nobody waits for it any longer.
        let task = tokio::spawn(async move { threads.compute(move || Schema::build(&listing).map(Arc::new)).await? });
        let lost = |e| Err(MeshError::internal(format!("the GraphQL schema was not built: {e}")));
        let schema = task.map(move |built| built.unwrap_or_else(lost)).boxed().shared();
        schemas.push_back(Cached { digest, entries, schema: schema.clone() });
        while schemas.len() > SCHEMAS_MAX || schemas.iter().map(|cached| cached.entries).sum::<usize>() > ENTRIES_MAX {
            let evicted = schemas.pop_front();
            // It consists of very many allocations.
            spawn_blocking(move || drop(evicted));
        }
        schema
    }
}

/// Also marks it as used.
fn find_schema(schemas: &mut VecDeque<Cached>, digest: &[u8]) -> Option<Building> {
    let found = schemas.remove(schemas.iter().position(|cached| cached.digest == digest)?)?;
    let schema = found.schema.clone();
    schemas.push_back(found);
    Some(schema)
}

/// Covers all that policies know of a caller.
fn identify_caller(session: &Session) -> Digest {
    digest(&SHA256, format!("{:?}", (&session.principal, &session.claims)).as_bytes()).as_ref().to_vec()
}
