//! The check behind the option `verify`: a sub-query uses SQLite's order of a column only if every value stored in that
//! column fits its type, in the same state of the file that the sub-query reads.
//!
//! A column is checked by one scan. The result holds until the file changes, which `PRAGMA data_version` shows,
//! comparable within one connection only. So one connection, the watch, tracks the version: if it sees the same version
//! before and after a sub-query's snapshot is taken, the snapshot has that version. Otherwise the columns are checked
//! within the snapshot itself, and the result is not kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use arrow::datatypes::{DataType, Field};
use greylag_protocol::{Result, name::quote_identifier};
use parking_lot::Mutex;

use super::{
    Settings,
    fault::fault,
    schema::promised,
    session::{FileIdentity, Read, Session},
    table::SCHEMA,
    value::Column,
};

/// Rows after which the values built by the check are dropped.
const CHECKED_ROWS: usize = 8192;

/// One state of the file. Equal versions mean equal content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    identity: FileIdentity,
    /// Number of connections that the watch has used.
    watch: u64,
    data: i64,
}

/// What is known about the latest state of the file.
struct Known {
    version: Version,
    session: Session,
    promised: Arc<BTreeMap<Read, DataType>>,
    checked: BTreeSet<Read>,
}

#[derive(Default)]
pub(super) struct Verifier {
    known: Mutex<(u64, Option<Known>)>,
}

impl Verifier {
    /// The file's version now. Blocks.
    pub(super) fn version(&self, path: &Path, settings: &Settings) -> Result<Version> {
        let mut state = self.known.lock();
        let (watches, known) = &mut *state;
        let identity = FileIdentity::of(path)?;
        if let Some(known) = known.as_mut().filter(|known| known.version.identity == identity) {
            let data = data_version(&known.session)?;
            if data != known.version.data {
                known.promised = Arc::new(promised(&known.session, settings)?);
                known.checked.clear();
                known.version.data = data;
            }
            return Ok(known.version);
        }
        let session = Session::open(path)?;
        *watches += 1;
        let version = Version { identity: session.identity(), watch: *watches, data: data_version(&session)? };
        let promised = Arc::new(promised(&session, settings)?);
        *known = Some(Known { version, session, promised, checked: BTreeSet::new() });
        Ok(version)
    }

    /// Checks every column in `reads` that needs it, in the snapshot that `session` has open and that was taken after
    /// the file had version `before`. GL3011 names the first column that holds a value that does not fit. Blocks, and
    /// stops if the session is stopped.
    pub(super) fn ensure(
        &self,
        session: &Session,
        settings: &Settings,
        path: &Path,
        before: Version,
        reads: &BTreeSet<Read>,
    ) -> Result<()> {
        let same = self.version(path, settings)? == before && session.identity() == before.identity;
        let remembered = if same { self.remembered(before) } else { None };
        let (promised, checked) = match remembered {
            Some(remembered) => remembered,
            None => (Arc::new(promised(session, settings)?), BTreeSet::new()),
        };
        for (table, columns) in pending(&promised, &checked, reads) {
            check(session, table, &columns)?;
            if same {
                self.remember(before, table, &columns);
            }
        }
        Ok(())
    }

    /// Columns checked in the latest version, as `table.column`.
    #[cfg(test)]
    pub(super) fn checked(&self) -> Vec<String> {
        let state = self.known.lock();
        let checked = state.1.iter().flat_map(|known| &known.checked);
        checked.map(|(table, column)| format!("{table}.{column}")).collect()
    }

    #[expect(clippy::type_complexity, reason = "a pair, taken apart at once")]
    fn remembered(&self, version: Version) -> Option<(Arc<BTreeMap<Read, DataType>>, BTreeSet<Read>)> {
        let state = self.known.lock();
        let known = state.1.as_ref().filter(|known| known.version == version)?;
        Some((known.promised.clone(), known.checked.clone()))
    }

    fn remember(&self, version: Version, table: &str, columns: &[(&str, &DataType)]) {
        let mut state = self.known.lock();
        if let Some(known) = state.1.as_mut().filter(|known| known.version == version) {
            known.checked.extend(columns.iter().map(|(column, _)| (table.to_owned(), (*column).to_owned())));
        }
    }
}

/// By table, the columns among `reads` that need a check and have not had one.
fn pending<'a>(
    promised: &'a BTreeMap<Read, DataType>,
    checked: &BTreeSet<Read>,
    reads: &BTreeSet<Read>,
) -> BTreeMap<&'a str, Vec<(&'a str, &'a DataType)>> {
    let mut pending: BTreeMap<&str, Vec<(&str, &DataType)>> = BTreeMap::new();
    for (read, data_type) in promised {
        if reads.contains(read) && !checked.contains(read) {
            pending.entry(&read.0).or_default().push((&read.1, data_type));
        }
    }
    pending
}

/// Scans columns of a table. Values are converted exactly as for a result.
fn check(session: &Session, table: &str, columns: &[(&str, &DataType)]) -> Result<()> {
    let mut checks = Vec::with_capacity(columns.len());
    let mut names = Vec::with_capacity(columns.len());
    for (name, data_type) in columns {
        // NULL does not affect the order, so it is accepted here even if the column is NOT NULL.
        checks.push(Column::new(table, &Field::new(*name, (*data_type).clone(), true))?);
        names.push(quote_identifier(name));
    }
    let sql = format!("SELECT {} FROM {SCHEMA}.{}", names.join(", "), quote_identifier(table));
    let mut statement = session.connection().prepare(&sql).map_err(fault)?;
    let mut rows = statement.raw_query();
    let mut built = 0;
    while let Some(row) = rows.next().map_err(fault)? {
        for (at, check) in checks.iter_mut().enumerate() {
            check.append_in_order(row.get_ref(at).map_err(fault)?)?;
        }
        built += 1;
        if built % CHECKED_ROWS == 0 {
            checks.iter_mut().for_each(Column::clear);
        }
    }
    Ok(())
}

fn data_version(session: &Session) -> Result<i64> {
    session.connection().query_row("PRAGMA data_version", [], |row| row.get(0)).map_err(fault)
}
