//! The tables of one source: discovers them, and finds a version of each.
//!
//! INVARIANT: the latest version is one that was listed after it was asked for, and a table's fault concerns no other.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use greylag_config::Sources;
use greylag_connectors_base::secrets::reread_files;
use greylag_egress::Route;
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::edge::Options;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    schema::TableSchema,
    state::SourceSpec,
    versions::{AsOf, FileRow, FileStatus, WrittenVersion},
};
use parking_lot::Mutex;

use crate::{
    Context,
    folder::Folder,
    format::Format,
    lakes::{self, Catalog, Lake},
    layout::{Content, Group, TableKey, arrange},
    session::{Sessions, TableSet},
    settings::Settings,
    store::{Place, Store},
    table::{Table, Version, Wanted, describe_table},
    web::Account,
    writing::WrittenTables,
};

/// Tables that are described at a time.
const DESCRIBED_MAX: usize = 4;
/// Most tables that statements write whose versions are kept.
const WRITTEN_MAX: usize = 256;
/// Bytes of a source's rows in `system.files`. Those of files that are read are left out first.
const REPORT_BYTES_MAX: usize = 32 << 20;

/// What has the versions of a table, or of the tables of a workbook.
#[derive(Clone)]
enum Unit {
    Folder(Arc<Folder>),
    /// A lake table, with its format and location.
    Lake(Arc<dyn Lake>, Format, String),
}

/// A unit as a discovery has found it, with its files unless it is a lake.
type Found = (TableKey, Unit, Option<Group>);

pub(crate) struct Source {
    pub spec: SourceSpec,
    options: Options,
    pub context: Arc<Context>,
    catalog: Option<Catalog>,
    units: Mutex<BTreeMap<TableKey, Unit>>,
    /// The last readable version of each table. Policies keep fitting its columns while a file is damaged.
    readable: Mutex<BTreeMap<TableKey, Arc<Table>>>,
    /// The logs of the tables that statements write, by their folders.
    written_lakes: Mutex<BTreeMap<String, Arc<dyn Lake>>>,
    written: WrittenTables,
    pub sessions: Sessions,
}

impl Source {
    pub(crate) fn new(
        spec: &SourceSpec,
        options: Options,
        memory: NodeMemory,
        permissions: Sources,
        route: Route,
    ) -> Result<Self> {
        let settings = Settings::parse(spec, &options)?;
        if settings.retention.is_some() && !permissions.allow_writes {
            let message = "`writable: true` needs `sources.allow_writes` on the edge's node";
            return Err(MeshError::invalid_resource(message));
        }
        let store = Store::new(&settings.store, permissions, &route)?;
        let context =
            Arc::new(Context { settings, store, memory, footers: Default::default(), replayed: Default::default() });
        let account = Account { spec: spec.clone(), options: options.clone(), permissions, route, signer: None };
        let catalog = Catalog::connect(&context, account)?;
        let units = Default::default();
        let readable = Default::default();
        let sessions = Sessions::new(context.memory.clone());
        Ok(Self {
            spec: spec.clone(),
            options,
            context,
            catalog,
            units,
            readable,
            written_lakes: Default::default(),
            written: Default::default(),
            sessions,
        })
    }

    /// Also takes up keys that have been rotated in their files.
    pub(crate) async fn ping(&self) -> Result<()> {
        let options = reread_files(&self.spec, self.options.clone())?;
        if self.context.store.is_remote() {
            self.context.store.update_keys(&Settings::parse(&self.spec, &options)?.store)?;
        }
        match &self.catalog {
            Some(catalog) => catalog.ping().await,
            None => self.context.store.ping().await,
        }
    }

    /// Finds a version of a table that statements write.
    pub(crate) async fn find_written(&self, wanted: &WrittenVersion, as_of: Option<AsOf>) -> Result<Version> {
        let path = WrittenTables::locate(&self.context, &wanted.folder)?;
        let known = self.written_lakes.lock().get(&path).cloned();
        let lake = match known {
            Some(lake) => lake,
            None => {
                let place = Arc::new(self.context.store.find_place().await?);
                let lake = lakes::open(&self.context, &place, Format::Delta, &path);
                let mut lakes = self.written_lakes.lock();
                if lakes.len() >= WRITTEN_MAX {
                    lakes.pop_first();
                }
                lakes.entry(path).or_insert(lake).clone()
            }
        };
        let lake = &lake;
        let find = |wanted: Wanted| async move { lake.find_version(&wanted).await };
        self.written.find_version(&self.context, wanted, as_of, find).await
    }

    /// Lists everything again. Also returns what is skipped.
    async fn discover(&self) -> Result<(Vec<Found>, Vec<FileRow>)> {
        let context = &self.context;
        let known = self.units.lock().clone();
        let find_lake = |key: &TableKey, location: &str| {
            known.get(key).filter(|unit| matches!(unit, Unit::Lake(_, _, known) if known == location)).cloned()
        };
        let mut found = Vec::<Found>::new();
        let skipped;
        if let Some(catalog) = &self.catalog {
            let contents = catalog.list_tables().await?;
            skipped = contents.skipped;
            for (key, lake) in contents.tables {
                let name = format!("{}.{}", key.0, key.1);
                found.push((
                    key.clone(),
                    find_lake(&key, &name).unwrap_or(Unit::Lake(lake, Format::Iceberg, name)),
                    None,
                ));
            }
        } else {
            let place = Arc::new(context.store.find_place().await?);
            let ancestors = lakes::check_ancestors(&context.store, &place);
            let ((), listing) = futures::try_join!(ancestors, Folder::list(context, &place, None))?;
            let layout = arrange(&place, &context.settings, listing.entries);
            skipped = layout.skipped;
            found.extend(layout.groups.into_iter().map(|(key, group)| {
                let unit = self.open_unit(&place, &key, &group, known.get(&key));
                (key, unit, Some(group))
            }));
        }
        *self.units.lock() = found.iter().map(|(key, unit, _)| (key.clone(), unit.clone())).collect();
        Ok((found, skipped))
    }

    fn open_unit(&self, place: &Arc<Place>, key: &TableKey, group: &Group, known: Option<&Unit>) -> Unit {
        match (&group.content, known) {
            (Content::Lake(format, folder), Some(unit @ Unit::Lake(_, known_format, at)))
                if known_format == format && at == folder =>
            {
                unit.clone()
            }
            (Content::Lake(format, folder), _) => {
                Unit::Lake(lakes::open(&self.context, place, *format, folder), *format, folder.clone())
            }
            (_, Some(Unit::Folder(folder))) if folder.scope == group.scope => Unit::Folder(folder.clone()),
            _ => Unit::Folder(Arc::new(Folder::new(&self.context, place, key, group.scope.clone()))),
        }
    }

    /// The latest version of every table, or `None` if it cannot be read. With `rows`, also those of `system.files`.
    async fn survey(&self, mut rows: Option<&mut Vec<FileRow>>) -> Result<BTreeMap<TableKey, Option<Arc<Table>>>> {
        let (found, skipped) = self.discover().await?;
        let lists_files = rows.is_some();
        let surveys: Vec<_> = found.into_iter().map(|found| survey_unit(found, lists_files)).collect();
        let mut surveys = stream::iter(surveys).buffered(DESCRIBED_MAX);
        let mut tables = BTreeMap::new();
        while let Some((of_unit, files)) = surveys.next().await {
            // A table of its own comes after the workbook whose sheet has its name, and replaces that.
            tables.extend(of_unit);
            rows.iter_mut().for_each(|rows| rows.extend(files.iter().cloned()));
        }
        rows.into_iter().for_each(|rows| rows.extend(skipped.iter().cloned()));
        Ok(tables)
    }

    pub(crate) async fn describe_tables(&self) -> Result<Vec<TableSchema>> {
        let mut tables = self.survey(None).await?;
        let mut readable = self.readable.lock();
        for (key, table) in tables.iter_mut().filter(|(_, table)| table.is_none()) {
            *table = readable.get(key).cloned();
        }
        *readable = tables.iter().filter_map(|(key, table)| Some((key.clone(), table.clone()?))).collect();
        Ok(tables.iter().map(|(key, table)| describe_table(key, table.as_deref())).collect())
    }

    pub(crate) async fn list_files(&self) -> Result<Vec<FileRow>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        self.survey(Some(&mut rows)).await?;
        rows.sort_by(|a, b| (a.status, &a.path).cmp(&(b.status, &b.path)));
        let measure = |row: &FileRow| {
            128 + row.path.len()
                + [&row.table, &row.guessed, &row.reason].into_iter().flatten().map(String::len).sum::<usize>()
        };
        let fitting = rows.iter().take_while(|row| {
            bytes += measure(row);
            bytes <= REPORT_BYTES_MAX
        });
        let fitting = fitting.count();
        if let Some(next) = rows.get(fitting) {
            let status = next.status;
            let reason = Some(format!("{} more files are not listed", rows.len() - fitting));
            rows.truncate(fitting);
            rows.push(FileRow {
                table: None,
                path: String::new(),
                status,
                format: None,
                bytes: None,
                guessed: None,
                reason,
            });
        }
        Ok(rows)
    }
}

#[async_trait]
#[outline_futures]
impl TableSet for Source {
    async fn find_version(&self, key: &TableKey, version: Option<String>) -> Result<Version> {
        let (schema, name) = key;
        let (name, as_of) = AsOf::split_name(name);
        let written = version.as_deref().filter(|_| self.context.settings.retention.is_some());
        if let Some(written) = written.and_then(WrittenVersion::parse) {
            return self.find_written(&written, as_of).await;
        }
        let key = (schema.clone(), name.to_owned());
        let wanted = version.map(Wanted::Pinned).or(as_of.map(Wanted::Past)).unwrap_or(Wanted::Latest);
        for is_last in [false, true] {
            // The name of a workbook is the beginning of those of its sheets.
            let names = [name].into_iter().chain(name.rmatch_indices('_').map(|(at, _)| &name[..at]));
            let units: Vec<Unit> =
                names.filter_map(|name| self.units.lock().get(&(schema.clone(), name.to_owned())).cloned()).collect();
            let is_own = self.units.lock().contains_key(&key);
            for unit in units {
                let found = match unit {
                    Unit::Folder(folder) => folder.find_version(name, &wanted).await?,
                    Unit::Lake(lake, ..) if is_own => lake.find_version(&wanted).await?,
                    Unit::Lake(..) => None,
                };
                match found {
                    Some(version) => return Ok(version),
                    None if is_own => break,
                    None => {}
                }
            }
            if !is_last {
                self.discover().await?;
            }
        }
        let code = if matches!(wanted, Wanted::Pinned(_)) { ErrorCode::SnapshotLost } else { ErrorCode::UnknownTable };
        Err(MeshError::new(code, format!("table `{name}` is not known: it has no files any more")))
    }

    /// Forgets the versions of lake tables, so that they are built again from the current state of their files.
    fn forget_versions(&self) {
        self.units.lock().retain(|_, unit| matches!(unit, Unit::Folder(_)));
        self.written_lakes.lock().clear();
    }

    fn get_sessions(&self) -> &Sessions {
        &self.sessions
    }
}

async fn survey_unit(
    (key, unit, group): Found,
    lists_files: bool,
) -> (Vec<(TableKey, Option<Arc<Table>>)>, Vec<FileRow>) {
    match (unit, group) {
        (Unit::Folder(folder), Some(group)) => {
            let (tables, files) = folder.survey(group, lists_files).await;
            (tables.into_iter().map(|(name, table)| ((key.0.clone(), name), table)).collect(), files)
        }
        (Unit::Lake(lake, format, path), _) => {
            let (version, error) = match lake.find_version(&Wanted::Latest).await {
                Ok(None) => return Default::default(),
                Ok(version) => (version, None),
                Err(error) => (None, Some(error.message)),
            };
            let (table, shown) = version.map(|version| (version.table, version.shown)).unzip();
            let status = if error.is_some() { FileStatus::Failed } else { FileStatus::Read };
            let format = Some(format.name().to_owned());
            let bytes = table.as_ref().map(|table| table.bytes);
            let row = FileRow {
                table: Some(key.1.clone()),
                path,
                status,
                format,
                bytes,
                guessed: None,
                reason: error.or(shown),
            };
            (vec![(key, table)], vec![row])
        }
        (Unit::Folder(_), None) => Default::default(),
    }
}
