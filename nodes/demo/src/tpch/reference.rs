//! The expected results of a mesh: runs the engine in one process over the same rows, and compares results row by row.

use std::{
    collections::HashMap,
    fmt::Write,
    hash::{BuildHasher, RandomState},
    path::Path,
    sync::Arc,
};

use arrow::{
    array::RecordBatch,
    util::display::{ArrayFormatter, FormatOptions},
};
use datafusion::{datasource::MemTable, prelude::SessionContext};

use super::TABLES;

/// The engine over all tables in memory, without a mesh.
pub struct Reference {
    session: SessionContext,
}

/// A session over Parquet files, without a mesh: the baseline of the benchmark.
pub struct ReferenceFiles {
    session: SessionContext,
}

impl Reference {
    pub fn new(scale: f64) -> anyhow::Result<Self> {
        let session = greylag_engine::session::reference()?;
        for table in TABLES {
            let batches = table.batches(scale)?;
            let Some(first) = batches.first() else { continue };
            session.register_table(table.name, Arc::new(MemTable::try_new(first.schema(), vec![batches])?))?;
        }
        Ok(Self { session })
    }

    pub async fn answer(&self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        Ok(self.session.sql(sql).await?.collect().await?)
    }
}

impl ReferenceFiles {
    /// Reads `DIR/NAME.parquet` for each table.
    pub async fn open(dir: &Path, session: SessionContext) -> anyhow::Result<Self> {
        for table in TABLES {
            let file = dir.join(format!("{}.parquet", table.name));
            session.register_parquet(table.name, file.to_string_lossy(), Default::default()).await?;
        }
        Ok(Self { session })
    }

    pub async fn answer(&self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        Ok(self.session.sql(sql).await?.collect().await?)
    }
}

/// How a result differs from the expected one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Difference {
    /// Rows that are missing.
    pub lost: usize,
    /// Rows that were not expected, such as duplicates.
    pub doubled: usize,
}

impl Difference {
    pub fn is_none(self) -> bool {
        self == Self::default()
    }
}

/// Compares two results as multisets of rows, because SQL does not order ties. Every value must be equal to the last
/// digit.
pub fn difference(expected: &[RecordBatch], got: &[RecordBatch]) -> anyhow::Result<Difference> {
    // By the rows' hashes, since there may be millions of rows.
    let (hasher, mut balance) = (RandomState::new(), HashMap::<u64, i64>::new());
    for (batches, weight) in [(expected, 1), (got, -1)] {
        for batch in batches {
            rows(batch, |row| *balance.entry(hasher.hash_one(row)).or_default() += weight)?;
        }
    }
    let lost = balance.values().filter(|n| **n > 0).sum::<i64>();
    let doubled = -balance.values().filter(|n| **n < 0).sum::<i64>();
    Ok(Difference { lost: lost.try_into()?, doubled: doubled.try_into()? })
}

fn rows(batch: &RecordBatch, mut each: impl FnMut(&str)) -> anyhow::Result<()> {
    let options = FormatOptions::default().with_null("\u{0}null");
    let columns: Vec<_> =
        batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options)).collect::<Result<_, _>>()?;
    let mut row = String::new();
    for index in 0..batch.num_rows() {
        row.clear();
        for column in &columns {
            write!(row, "{}\u{1f}", column.value(index))?;
        }
        each(&row);
    }
    Ok(())
}
