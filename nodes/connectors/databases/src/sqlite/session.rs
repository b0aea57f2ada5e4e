//! One connection to the database file: read-only, hardened, and monitored while it runs a sub-query.
//!
//! INVARIANT: no sub-query can write, open another file, change a setting, or see more than tables and views of `main`.
//! Four measures ensure it: the file is opened read-only, `query_only` is on, the authorizer refuses everything but
//! reading, and a statement that is not one `SELECT` is not run.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, Result, name::quote_identifier};
use parking_lot::Mutex;
use rusqlite::{
    Connection, OpenFlags, Statement,
    config::DbConfig,
    hooks::{AuthAction, AuthContext, Authorization},
};

use super::{fault::fault, math, stop::Stop};

/// How long a statement waits for a writer's lock before the source counts as busy.
const BUSY_WAIT: Duration = Duration::from_millis(500);
/// Page cache of one connection, KiB.
const CACHE_KIB: u32 = 8 << 10;
/// Instructions of SQLite's virtual machine between two checks for a stop request: some tens of microseconds.
const PROGRESS_OPS: i32 = 4096;
/// Value of `looks_left` for a connection without a limit.
const NO_LIMIT: u32 = u32::MAX;
/// Functions with side effects.
const REFUSED_FUNCTIONS: [&str; 3] = ["load_extension", "fts3_tokenizer", "sqlite_log"];

/// A column that a statement reads: table and column as the schema writes them.
pub(super) type Read = (String, String);

/// Which file a path named when it was opened: device and inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileIdentity(u64, u64);

impl FileIdentity {
    /// GL3002 if there is no such file.
    pub(super) fn of(path: &Path) -> Result<Self> {
        use std::os::unix::fs::MetadataExt;
        match std::fs::metadata(path) {
            Ok(facts) if facts.is_file() => Ok(Self(facts.dev(), facts.ino())),
            Ok(_) => Err(unreachable_file(path, "is not a file")),
            Err(error) => Err(unreachable_file(path, &error.kind().to_string())),
        }
    }
}

fn unreachable_file(path: &Path, why: &str) -> MeshError {
    MeshError::source_unreachable(format!("database file `{}`: {why}", path.display()))
}

/// State that the connection's hooks use.
struct Watched {
    /// Remaining checks before the statement is stopped.
    looks_left: AtomicU32,
    /// Whether the current statement is a sub-query, and not an internal one.
    foreign: AtomicBool,
    reads: Mutex<BTreeSet<Read>>,
    stop: Mutex<Option<Arc<Stop>>>,
}

impl Watched {
    /// Counts a check. Called only by the thread that uses the connection.
    fn is_spent(&self) -> bool {
        match self.looks_left.load(Ordering::Acquire) {
            NO_LIMIT => false,
            0 => true,
            left => {
                self.looks_left.store(left - 1, Ordering::Release);
                false
            }
        }
    }
}

pub(super) struct Session {
    connection: Connection,
    watched: Arc<Watched>,
    identity: FileIdentity,
}

impl Session {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let identity = FileIdentity::of(path)?;
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags).map_err(fault)?;
        let watched = Watched {
            looks_left: AtomicU32::new(NO_LIMIT),
            foreign: AtomicBool::default(),
            reads: Mutex::default(),
            stop: Mutex::default(),
        };
        let session = Self { connection, watched: Arc::new(watched), identity };
        session.harden().map_err(fault)?;
        math::register_functions(&session.connection).map_err(fault)?;
        session.watch();
        Ok(session)
    }

    fn harden(&self) -> rusqlite::Result<()> {
        let c = &self.connection;
        c.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
        // Views may use virtual tables and their functions. Only SQLite's own exist here, and it never lets a view use
        // those with side effects.
        c.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, true)?;
        // Otherwise SQLite silently reads an unknown quoted name as a string.
        c.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        c.busy_timeout(BUSY_WAIT)?;
        c.execute_batch(&format!(
            "PRAGMA query_only = ON; PRAGMA cell_size_check = ON; PRAGMA cache_size = -{CACHE_KIB}"
        ))
    }

    fn watch(&self) {
        let watched = self.watched.clone();
        self.connection.authorizer(Some(move |context: AuthContext<'_>| authorize(&watched, &context)));
        let watched = self.watched.clone();
        let halt = move || {
            let stopped = watched.stop.lock().as_ref().is_some_and(|stop| stop.wish().is_some());
            stopped || watched.is_spent()
        };
        self.connection.progress_handler(PROGRESS_OPS, Some(halt));
    }

    /// The connection, for internal statements.
    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Runs `work`, and stops its statements after about `ops` instructions.
    pub(super) fn briefly<T>(&self, ops: u32, work: impl FnOnce() -> T) -> T {
        self.watched.looks_left.store(ops / PROGRESS_OPS.unsigned_abs(), Ordering::Release);
        let done = work();
        self.watched.looks_left.store(NO_LIMIT, Ordering::Release);
        done
    }

    pub(super) fn identity(&self) -> FileIdentity {
        self.identity
    }

    /// From now on, statements on this connection stop when `stop` requests it.
    pub(super) fn arm(&self, stop: &Arc<Stop>) {
        stop.attach(self.connection.get_interrupt_handle());
        *self.watched.stop.lock() = Some(stop.clone());
    }

    pub(super) fn disarm(&self) {
        self.guard(false);
        if let Some(stop) = self.watched.stop.lock().take() {
            stop.detach();
        }
    }

    /// Sets whether the current statement is a sub-query. SQLite may prepare a statement again while it runs, so this
    /// stays on until it ends.
    pub(super) fn guard(&self, foreign: bool) {
        self.watched.foreign.store(foreign, Ordering::Release);
    }

    /// Prepares a sub-query under guard, and returns the columns that it reads. The guard stays on if it succeeds.
    pub(super) fn prepare(&self, sql: &str) -> Result<(Statement<'_>, BTreeSet<Read>)> {
        self.prepare_guarded(sql).or_else(|_| {
            self.connect_virtual_tables().map_err(fault)?;
            self.prepare_guarded(sql)
        })
    }

    /// At its first use, a virtual table prepares statements of its own, which the guard would refuse.
    fn connect_virtual_tables(&self) -> rusqlite::Result<()> {
        let sql = "SELECT name FROM main.sqlite_schema WHERE type IN ('table', 'view') AND rootpage = 0";
        let mut list = self.connection.prepare(sql)?;
        for name in list.query_map([], |row| row.get::<_, String>(0))?.flatten() {
            // If the sub-query needs a table that fails here, it reports the same error.
            let _ = self.connection.prepare(&format!("SELECT 1 FROM main.{}", quote_identifier(&name)));
        }
        Ok(())
    }

    fn prepare_guarded(&self, sql: &str) -> Result<(Statement<'_>, BTreeSet<Read>)> {
        self.watched.reads.lock().clear();
        self.guard(true);
        let prepared = self.accepted(sql);
        if prepared.is_err() {
            self.guard(false);
        }
        Ok((prepared?, std::mem::take(&mut *self.watched.reads.lock())))
    }

    fn accepted(&self, sql: &str) -> Result<Statement<'_>> {
        let statement = self.connection.prepare(sql).map_err(fault)?;
        if !statement.readonly() || statement.is_explain() != 0 || statement.column_count() == 0 {
            return Err(MeshError::new(ErrorCode::ReadOnly, "a sub-query must be one `SELECT`"));
        }
        if statement.parameter_count() > 0 {
            return Err(MeshError::source_refused("a sub-query must not have parameters"));
        }
        Ok(statement)
    }
}

fn authorize(watched: &Watched, context: &AuthContext<'_>) -> Authorization {
    if !watched.foreign.load(Ordering::Acquire) {
        return Authorization::Allow;
    }
    match context.action {
        AuthAction::Select | AuthAction::Recursive => Authorization::Allow,
        // FTS5 asks whether the file has changed.
        AuthAction::Pragma { pragma_name: "data_version", pragma_value: None } => Authorization::Allow,
        AuthAction::Function { function_name } => {
            let refused = REFUSED_FUNCTIONS.iter().any(|name| name.eq_ignore_ascii_case(function_name));
            if refused { Authorization::Deny } else { Authorization::Allow }
        }
        AuthAction::Read { table_name, column_name } => {
            let own = table_name.get(..7).is_some_and(|prefix| prefix.eq_ignore_ascii_case("sqlite_"));
            if own || context.database_name.is_some_and(|name| name != "main") {
                return Authorization::Deny;
            }
            watched.reads.lock().insert((table_name.to_owned(), column_name.to_owned()));
            Authorization::Allow
        }
        _ => Authorization::Deny,
    }
}
