//! A source whose credentials come from Vault. A task renews them, and opens the source again when they are replaced,
//! so only a refused sub-query waits for Vault, and no connector knows of it.
//!
//! INVARIANT: replaced credentials are not revoked before the last sub-query and snapshot that use them have ended.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, future::BoxFuture};
use greylag_connectors_base::threads::get_io_runtime;
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot, Options},
};
use greylag_protocol::{
    Backoff, ErrorClass, ErrorCode, MeshError, Result,
    ids::SourceName,
    messages::capture::{CaptureReply, CaptureRequest},
    messages::{
        edge::Keyset,
        write::{WriteReply, WriteRequest},
    },
    schema::SourceSchema,
    source_role::Privileges,
    statement::BatchStream,
    versions::{FileRow, Pin, PinRequest},
};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    client::VaultAccess,
    credentials::{Credentials, Standing},
};

/// Shortest time between two checks of one source.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY: Backoff = Backoff { min: PAUSE_MIN, max: Duration::from_secs(15) };
/// Time limit for opening the source with new credentials.
const OPEN_MAX: Duration = Duration::from_secs(15);
/// Longest time for which a refused sub-query waits for new credentials.
const RECHECK_MAX: Duration = Duration::from_secs(5);

/// Opens the source, given the values of the options that refer to Vault.
type Opener = Box<dyn Fn(Options) -> BoxFuture<'static, Result<Arc<dyn Connector>>> + Send + Sync>;

pub(crate) struct Renewing {
    keeper: Arc<Keeper>,
    /// The opening that holds each snapshot. Some snapshots can be read only on their own connection.
    snapshots: Mutex<BTreeMap<String, Weak<Arc<Opening>>>>,
    _task: JoinSet<()>,
}

/// The source, opened with one set of credentials.
struct Opening {
    connector: Arc<dyn Connector>,
    credentials: Credentials,
}

struct Keeper {
    source: SourceName,
    access: VaultAccess,
    references: Options,
    open: Opener,
    current: Mutex<Result<Arc<Opening>>>,
    /// Brings the next check forward after the source has refused something, which may have been the password.
    doubt: Notify,
    /// Signals the end of each check.
    checked: Notify,
}

impl Renewing {
    /// A failure of Vault is returned by the connector's calls, while its task tries again with a back-off.
    pub(crate) async fn open(
        source: SourceName,
        access: VaultAccess,
        references: Options,
        open: Opener,
    ) -> Result<Self> {
        let current = Mutex::new(Err(MeshError::source_unreachable("Vault has not been asked yet")));
        let keeper = Arc::new(Keeper {
            source,
            access,
            references,
            open,
            current,
            doubt: Notify::new(),
            checked: Notify::new(),
        });
        let first = keeper.replace(None).await;
        *keeper.current.lock() = first;
        let mut task = JoinSet::new();
        task.spawn_on(keeper.clone().keep_current(), get_io_runtime()?.handle());
        Ok(Self { keeper, snapshots: Mutex::default(), _task: task })
    }

    fn get_current(&self) -> Result<Arc<Opening>> {
        self.keeper.current.lock().clone()
    }

    /// Waits for the next check, and returns the source with other credentials if that has found any.
    async fn await_successor(&self, refused: &Opening) -> Option<Arc<Opening>> {
        let find = || self.get_current().ok().filter(|current| !Arc::ptr_eq(&current.connector, &refused.connector));
        let checked = self.keeper.checked.notified();
        if find().is_none() {
            timeout(RECHECK_MAX, checked).await.ok()?;
        }
        find()
    }

    /// Returns the error of a call as its caller may see it.
    fn note_failure(&self, opening: &Opening, error: MeshError) -> MeshError {
        if error.code == ErrorCode::SourceRefused {
            self.keeper.doubt.notify_one();
        }
        opening.credentials.conceal_user(error)
    }
}

impl Keeper {
    async fn keep_current(self: Arc<Self>) {
        let mut failures: u32 = 0;
        loop {
            let usual = self.current.lock().as_ref().ok().map(|opening| opening.credentials.choose_pause());
            let pause = match usual {
                Some(usual) if failures == 0 => usual,
                _ => RETRY.delay(failures).min(usual.unwrap_or(RETRY.max)),
            };
            sleep(PAUSE_MIN).await;
            let _ = timeout(pause.saturating_sub(PAUSE_MIN), self.doubt.notified()).await;
            let outcome = self.refresh().await;
            self.checked.notify_waiters();
            match outcome {
                Ok(()) => failures = 0,
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures.is_power_of_two() {
                        tracing::warn!(source = %self.source, failures, %error, "credentials were not renewed");
                    }
                }
            }
        }
    }

    /// If no new credentials can be had, the present ones stay until they expire, or until Vault refuses both them and
    /// new ones. A refused renewal alone proves nothing: Vault also refuses while it cannot reach the database.
    async fn refresh(&self) -> Result<()> {
        let is_refusal = |error: &MeshError| error.class() == ErrorClass::Permanent;
        let present = self.current.lock().clone().ok();
        let standing = match &present {
            Some(present) => present.credentials.check().await,
            None => Ok(Standing::Outdated),
        };
        if let Ok(Standing::Current) = standing {
            return Ok(());
        }
        let outcome = self.replace(present.as_deref()).await;
        let is_withdrawn = standing.as_ref().is_err_and(is_refusal) && outcome.as_ref().is_err_and(is_refusal);
        if outcome.is_ok() || is_withdrawn || present.is_none_or(|present| present.credentials.has_expired()) {
            self.current.lock().clone_from(&outcome);
        }
        outcome.map(drop)
    }

    async fn replace(&self, present: Option<&Opening>) -> Result<Arc<Opening>> {
        let credentials = Credentials::obtain(&self.access, &self.references).await?;
        let connector = match present {
            Some(present) if present.credentials.values == credentials.values => present.connector.clone(),
            _ => {
                let late = |_| {
                    MeshError::source_unreachable(format!("the source was not opened within {} s", OPEN_MAX.as_secs()))
                };
                let opened = timeout(OPEN_MAX, (self.open)(credentials.values.clone())).await.map_err(late)?;
                opened.map_err(|error| credentials.conceal_user(error))?
            }
        };
        Ok(Arc::new(Opening { connector, credentials }))
    }
}

#[async_trait]
#[outline_futures]
impl Connector for Renewing {
    async fn schema(&self) -> Result<SourceSchema> {
        let opening = self.get_current()?;
        opening.connector.schema().await.map_err(|error| self.note_failure(&opening, error))
    }

    async fn ping(&self) -> Result<()> {
        let opening = self.get_current()?;
        opening.connector.ping().await.map_err(|error| self.note_failure(&opening, error))
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.query_on(query, Basis::default()).await.map(|answer| answer.rows)
    }

    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        self.query_on(query, Basis { keyset: Some(keyset), ..Basis::default() }).await
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let current = self.get_current()?;
        let holder = basis.snapshot.as_ref().and_then(|name| self.snapshots.lock().get(name)?.upgrade());
        let mut opening = holder.map_or(current, Arc::unwrap_or_clone);
        let first = opening.connector.query_on(query.clone(), basis.clone()).await;
        let answer = match first.map_err(|error| self.note_failure(&opening, error)) {
            Err(error) if error.code == ErrorCode::SourceRefused => {
                opening = self.await_successor(&opening).await.ok_or(error)?;
                opening.connector.query_on(query, basis).await.map_err(|error| self.note_failure(&opening, error))?
            }
            answer => answer?,
        };
        let rows = answer.rows.inspect(move |_| {
            let _in_use = &opening;
        });
        Ok(EdgeRows { rows: Box::pin(rows), ..answer })
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        let holder = Arc::new(self.get_current()?);
        let taken = holder.connector.snapshot().await.map_err(|error| self.note_failure(&holder, error))?;
        let Some(HeldSnapshot { shared, held }) = taken else { return Ok(None) };
        if shared.one_by_one {
            let mut snapshots = self.snapshots.lock();
            snapshots.retain(|_, holder| holder.strong_count() > 0);
            snapshots.insert(shared.name.clone(), Arc::downgrade(&holder));
        }
        Ok(Some(HeldSnapshot { shared, held: Box::new((held, holder)) }))
    }

    async fn pin(&self, tables: Vec<PinRequest>) -> Result<Vec<Pin>> {
        let opening = self.get_current()?;
        opening.connector.pin(tables).await.map_err(|error| self.note_failure(&opening, error))
    }

    async fn capture(&self, request: CaptureRequest, timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        let opening = self.get_current()?;
        let captured = opening.connector.capture(request, timeout).await;
        let (reply, rows) = captured.map_err(|error| self.note_failure(&opening, error))?;
        let rows = rows.inspect(move |_| {
            let _in_use = &opening;
        });
        Ok((reply, Box::pin(rows)))
    }

    async fn list_files(&self) -> Result<Vec<FileRow>> {
        let opening = self.get_current()?;
        opening.connector.list_files().await.map_err(|error| self.note_failure(&opening, error))
    }

    async fn list_privileges(&self, role: &str) -> Result<Privileges> {
        let opening = self.get_current()?;
        opening.connector.list_privileges(role).await.map_err(|error| self.note_failure(&opening, error))
    }

    async fn write(&self, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
        let opening = self.get_current()?;
        opening.connector.write(request, rows).await.map_err(|error| self.note_failure(&opening, error))
    }

    fn computes(&self) -> bool {
        self.get_current().is_ok_and(|opening| opening.connector.computes())
    }

    fn bounds(&self) -> Vec<Arc<Bound>> {
        self.get_current().map(|opening| opening.connector.bounds()).unwrap_or_default()
    }
}
