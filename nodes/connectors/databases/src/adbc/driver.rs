//! Loads a source's driver, opens its connections, and translates its errors. Everything here blocks.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
};

use adbc_core::{
    Connection, Database, Driver as _, Statement,
    error::{Error, Status},
    options::AdbcVersion,
};
use adbc_driver_manager::{ManagedConnection, ManagedDatabase, ManagedDriver, ManagedStatement};
use arrow::array::RecordBatch;
use greylag_config::AdbcDriver;
use greylag_connectors_base::{options::OptionReader, pool::Lease, secrets::reread_files};
use greylag_ports::edge::Options;
use greylag_protocol::{ErrorCode, MeshError, Result, state::SourceSpec};
use parking_lot::Mutex;

use super::{
    duckdb::{self, FileIdentity},
    odbc,
};
use crate::standard::{
    self, Settings,
    catalog::{find_info, read_texts},
    dialect::ODD_ARRAY,
    redact_message,
    system::System,
};

const OPTIONS: [&str; 5] = ["driver", "path", "url", "token_option", "system"];
/// These codes of `GetInfo` ask for the name and the version of the system.
const VENDOR: [u32; 2] = [0, 1];
/// Begins the options that go to the driver as they are.
const PASSED: &str = "driver.";

pub(super) fn read_options<'a>(spec: &'a SourceSpec, options: &'a Options) -> Result<OptionReader<'a>> {
    let passed = options.keys().map(String::as_str).filter(|key| key.starts_with(PASSED));
    let reader = OptionReader::new(spec, options, &passed.chain(OPTIONS).chain(standard::OPTIONS).collect::<Vec<_>>())?;
    reader.required("driver")?;
    System::parse(&reader)?;
    reader.text("token").map(|_| reader.required("token_option")).transpose()?;
    // Also keeps DuckDB from reading `md:` or `s3:` as the name of an extension.
    if reader.text("path").is_some_and(|path| !path.starts_with('/')) {
        return Err(reader.invalid("option `path` must be absolute: it is looked up on the edge's node"));
    }
    Ok(reader)
}

pub(super) struct Driver {
    pub spec: SourceSpec,
    pub settings: Settings,
    /// Set for DuckDB.
    pub file: Option<PathBuf>,
    /// The system is declared, or else the first connection recognises it.
    system: OnceLock<System>,
    options: Options,
    config: AdbcDriver,
    library: ManagedDriver,
    database: Mutex<OpenDatabase>,
}

/// The database that was opened last, with the file and the options that it was opened with.
#[derive(Default)]
struct OpenDatabase {
    identity: Option<FileIdentity>,
    options: Options,
    /// The database stays open while a session uses it.
    database: Weak<ManagedDatabase>,
}

pub(super) struct Session {
    pub connection: ManagedConnection,
    pub driver: Arc<Driver>,
    _database: Arc<ManagedDatabase>,
}

impl Driver {
    pub(super) fn load(spec: SourceSpec, options: Options, drivers: &BTreeMap<String, AdbcDriver>) -> Result<Self> {
        let reader = read_options(&spec, &options)?;
        let name = reader.required("driver")?;
        let unknown = || reader.invalid(format!("the configuration of the edge's node has no section `[adbc.{name}]`"));
        let mut config = drivers.get(name).ok_or_else(unknown)?.clone();
        let mut passed = options.keys().filter_map(|key| key.strip_prefix(PASSED)).chain(reader.text("token_option"));
        if let Some(key) = passed.find(|key| !config.source_options.iter().any(|listed| listed == key)) {
            return Err(reader.invalid(format!("`{key}` is not among `adbc.{name}.source_options` of the edge's node")));
        }
        let file = match duckdb::is_driver(&config) {
            true if reader.text("url").is_none() => Some(reader.required("path")?.into()),
            false if reader.text("path").is_none() => None,
            _ => return Err(reader.invalid("DuckDB takes option `path`, and other drivers option `url`")),
        };
        config.entrypoint = config.entrypoint.or_else(|| file.as_ref().map(|_| duckdb::ENTRYPOINT.to_owned()));
        let library = load_library(&config)
            .map_err(|error| reader.invalid(format!("`adbc.{name}.library` cannot be loaded: {}", error.message)))?;
        Ok(Self {
            settings: Settings::parse(&reader)?,
            system: System::parse(&reader)?.map(OnceLock::from).unwrap_or_default(),
            spec,
            file,
            options,
            config,
            library,
            database: Mutex::default(),
        })
    }

    pub(super) fn get_system(&self) -> System {
        self.system.get().copied().unwrap_or(System::Other)
    }

    pub(super) fn is_odbc(&self) -> bool {
        odbc::is_driver(&self.config)
    }

    /// A session in which `work` has failed is closed. So is each of DuckDB, whose open file cannot be written.
    pub(super) fn use_session<T>(
        self: &Arc<Self>,
        lease: Lease<Session>,
        work: impl FnOnce(&mut Session) -> Result<T>,
    ) -> Result<T> {
        let mut session = lease.take_idle().map_or_else(|| self.connect(), Ok)?;
        let outcome = work(&mut session);
        match &outcome {
            _ if self.file.is_some() => {}
            Ok(_) => lease.put_back(session),
            // Drivers do not agree on a status for a lost connection.
            Err(_) => session.ping().inspect_err(|_| lease.pool().forget_idle())?,
        }
        outcome
    }

    pub(super) fn connect(self: &Arc<Self>) -> Result<Session> {
        let identity = self.file.as_deref().map(duckdb::identify_file).transpose()?;
        let options = reread_files(&self.spec, self.options.clone())?;
        let mut known = self.database.lock();
        let reusable =
            if known.identity == identity && known.options == options { known.database.upgrade() } else { None };
        let database = match reusable {
            Some(database) => database,
            None => Arc::new(self.open_database(&options)?),
        };
        *known = OpenDatabase { identity, options, database: Arc::downgrade(&database) };
        drop(known);
        let connection = database.new_connection().map_err(|error| self.translate_connecting(error))?;
        let mut session = Session { connection, driver: self.clone(), _database: database };
        let system = self.system.get_or_init(|| System::recognize(&session.identify_vendor()[0]));
        // Apache's driver would pass on the bytes of the database's encoding as UTF-8.
        if *system == System::Postgres && !self.is_odbc() {
            session.read_all("SELECT set_config('client_encoding', 'UTF8', false)")?;
        }
        Ok(session)
    }

    fn open_database(&self, options: &Options) -> Result<ManagedDatabase> {
        let mut all: BTreeMap<&str, &str> = self.file.iter().flat_map(|_| duckdb::DEFAULTS).collect();
        let is_odbc = self.is_odbc();
        if is_odbc {
            all.extend(odbc::DEFAULTS);
        }
        all.extend(self.config.options.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        for (key, value) in options {
            let own = match key.as_str() {
                "path" | "password" => Some(key.as_str()),
                "url" => Some("uri"),
                "user" => Some("username"),
                "token" => options.get("token_option").map(String::as_str),
                _ => key.strip_prefix(PASSED),
            };
            all.extend(own.map(|own| (own, value.as_str())));
        }
        let joined = match (self.spec.options.get("url"), options.get("url")) {
            (Some(reference), Some(url)) if is_odbc => {
                Some(odbc::join_connection_string(&self.config, reference, url)?)
            }
            _ => None,
        };
        all.extend(joined.as_deref().map(|joined| ("uri", joined)));
        all.extend(self.file.iter().flat_map(|_| duckdb::FORCED));
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(key, _)| duckdb::SET_LAST.iter().position(|last| last == key));
        let all = all.into_iter().map(|(key, value)| (key.into(), value.into()));
        self.library.clone().new_database_with_opts(all).map_err(|error| self.translate_connecting(error))
    }

    fn translate_connecting(&self, error: Error) -> MeshError {
        let code = match error.status {
            _ if self.file.is_some() => duckdb::classify_opening(&error.message),
            Status::Unauthenticated | Status::Unauthorized | Status::InvalidArguments | Status::NotImplemented => {
                ErrorCode::SourceRefused
            }
            _ => ErrorCode::SourceUnreachable,
        };
        MeshError::new(code, self.redact(&error.message))
    }

    /// Only messages about the statement itself are passed on: others may quote a row.
    pub(super) fn translate(&self, error: impl Into<Error>) -> MeshError {
        let Error { status, message, sqlstate, .. } = error.into();
        // A message that only quotes the statement has no dimensions after the text.
        if message.contains(&format!("{ODD_ARRAY}[")) {
            let message = "an array has several dimensions, or its first index is not 1";
            return MeshError::new(ErrorCode::ValueOutOfRange, message);
        }
        let is_about_text = match self.file {
            Some(_) => duckdb::is_about_text(&message),
            None => {
                sqlstate.starts_with(&[b'4' as _, b'2' as _])
                    || matches!(status, Status::NotFound | Status::Unauthorized)
            }
        };
        let message = self.redact(&message);
        tracing::debug!(message, "a statement of an ADBC driver failed");
        let hidden = "the statement failed; the driver's message may quote a row, so the edge logs it at level `debug`";
        MeshError::source_refused(if is_about_text { &message } else { hidden })
    }

    fn redact(&self, message: &str) -> String {
        redact_message(message, reread_files(&self.spec, self.options.clone()).as_ref().unwrap_or(&self.options))
    }
}

/// Libraries stay loaded: their batches and threads outlive a source.
fn load_library(config: &AdbcDriver) -> Result<ManagedDriver, Error> {
    static LOADED: Mutex<BTreeMap<(PathBuf, Option<String>), ManagedDriver>> = Mutex::new(BTreeMap::new());
    let key = (config.library.clone(), config.entrypoint.clone());
    let mut loaded = LOADED.lock();
    if let Some(known) = loaded.get(&key) {
        return Ok(known.clone());
    }
    let load =
        |version| ManagedDriver::load_dynamic_from_filename(&key.0, key.1.as_deref().map(str::as_bytes), version);
    let library = load(AdbcVersion::V110).or_else(|_| load(AdbcVersion::V100))?;
    Ok(loaded.entry(key).or_insert(library).clone())
}

impl Session {
    pub(super) fn prepare(&mut self, sql: &str) -> Result<ManagedStatement> {
        let mut statement = self.connection.new_statement().map_err(|error| self.driver.translate(error))?;
        statement.set_sql_query(sql).map_err(|error| self.driver.translate(error))?;
        Ok(statement)
    }

    /// Runs a statement and collects its result, which must be small.
    pub(super) fn read_all(&mut self, sql: &str) -> Result<Vec<RecordBatch>> {
        let mut statement = self.prepare(sql)?;
        let batches = statement.execute().map_err(|error| self.driver.translate(error))?;
        batches.collect::<Result<_, _>>().map_err(|error| self.driver.translate(error))
    }

    /// Runs a statement and returns the first columns of its result, as texts.
    pub(super) fn read_rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let mut rows = Vec::new();
        for batch in self.read_all(sql)? {
            let mut columns = (0..N).map(|at| read_texts(batch.columns().get(at))).collect::<Result<Vec<_>>>()?;
            let take_row = |row: usize| std::array::from_fn(|at| std::mem::take(&mut columns[at][row]));
            rows.extend((0..batch.num_rows()).map(take_row));
        }
        Ok(rows)
    }

    /// Returns the name and the version of the system.
    pub(super) fn identify_vendor(&self) -> [String; 2] {
        let info: Vec<_> = self.connection.get_info(None).into_iter().flatten().map_while(Result::ok).collect();
        VENDOR.map(|code| find_info(&info, code).unwrap_or_else(|| "unknown".to_owned()))
    }

    pub(super) fn ping(&mut self) -> Result<()> {
        self.read_all(self.driver.get_system().choose_ping())
            .map(drop)
            .map_err(|_| MeshError::source_unreachable("the connection was lost"))
    }
}
