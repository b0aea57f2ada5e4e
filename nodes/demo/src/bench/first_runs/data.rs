//! Writes the same rows in the layouts that first runs read.

use std::{collections::BTreeMap, path::Path};

use anyhow::Context;
use arrow::{
    array::{AsArray, RecordBatch},
    compute::{concat_batches, interleave_record_batch},
    datatypes::Date32Type,
    temporal_conversions::date32_to_datetime,
};
use object_store::{
    ObjectStoreExt,
    aws::{AmazonS3, AmazonS3Builder},
};

use crate::tpch::write_parquet;

const KEY_VARIABLE: &str = "AWS_ACCESS_KEY_ID";
const SECRET_VARIABLE: &str = "AWS_SECRET_ACCESS_KEY";
const MANY_FILES: usize = 10_000;

/// Cuts the rows into [`MANY_FILES`] files, or as many as they fill.
pub(super) fn write_many_files(folder: &Path, batches: &[RecordBatch]) -> anyhow::Result<()> {
    let all = concat_batches(batches.first().context("no rows")?.schema_ref(), batches)?;
    let (rows, files) = (all.num_rows(), MANY_FILES.min(all.num_rows()));
    (0..files).try_for_each(|number| {
        let (start, end) = (number * rows / files, (number + 1) * rows / files);
        write_parquet(folder, &format!("part-{number:05}"), &[all.slice(start, end - start)])
    })
}

/// A folder of the benchmark's own in a bucket.
pub(in crate::bench) struct Bucket {
    pub(super) endpoint: String,
    name: String,
    folder: String,
    store: AmazonS3,
    written: Vec<object_store::path::Path>,
}

impl Bucket {
    pub(in crate::bench) fn parse(url: &str) -> anyhow::Result<Self> {
        let parts = url.trim_end_matches('/').rsplit_once('/').filter(|(endpoint, _)| endpoint.contains("://"));
        let (endpoint, name) = parts.context("`--s3` must have the form `http://host:port/bucket`")?;
        let read_key = |name: &str| std::env::var(name).with_context(|| format!("`--s3` needs the variable {name}"));
        let store = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_bucket_name(name)
            .with_access_key_id(read_key(KEY_VARIABLE)?)
            .with_secret_access_key(read_key(SECRET_VARIABLE)?)
            .build()?;
        let folder = format!("greylag-bench-{}", uuid::Uuid::new_v4());
        Ok(Self { endpoint: endpoint.to_owned(), name: name.to_owned(), folder, store, written: Vec::new() })
    }

    pub(super) fn locate(&self) -> String {
        format!("s3://{}/{}", self.name, self.folder)
    }

    /// Writes a file for each month of shipping, such as `lineitem/month=1995-03/data.parquet`, by way of `scratch`.
    pub(super) async fn write_partitions(&mut self, scratch: &Path, batches: &[RecordBatch]) -> anyhow::Result<()> {
        let mut days = BTreeMap::<i32, Vec<(usize, usize)>>::new();
        for (at, batch) in batches.iter().enumerate() {
            let column = batch.column_by_name("l_shipdate").and_then(|days| days.as_primitive_opt::<Date32Type>());
            for (row, day) in column.context("no days of shipping")?.values().iter().enumerate() {
                days.entry(*day).or_default().push((at, row));
            }
        }
        let mut months = BTreeMap::<String, Vec<(usize, usize)>>::new();
        for (day, rows) in days {
            let month = date32_to_datetime(day).context("a day is out of range")?.format("%Y-%m").to_string();
            months.entry(month).or_default().extend(rows);
        }
        let batches: Vec<&RecordBatch> = batches.iter().collect();
        for (month, rows) in months {
            write_parquet(scratch, "month", &[interleave_record_batch(&batches, &rows)?])?;
            self.upload(&scratch.join("month.parquet"), &format!("lineitem/month={month}/data.parquet")).await?;
        }
        Ok(())
    }

    pub(super) async fn copy_folder(&mut self, folder: &Path) -> anyhow::Result<()> {
        let mut paths = vec![folder.to_owned()];
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                path.read_dir()?.try_for_each(|entry| entry.map(|entry| paths.push(entry.path())))?;
            } else {
                self.upload(&path, &path.strip_prefix(folder)?.to_string_lossy()).await?;
            }
        }
        Ok(())
    }

    async fn upload(&mut self, file: &Path, name: &str) -> anyhow::Result<()> {
        let path = object_store::path::Path::parse(format!("{}/{name}", self.folder))?;
        self.store.put(&path, std::fs::read(file)?.into()).await?;
        self.written.push(path);
        Ok(())
    }

    /// Returns the options of a source that reads the folder through this endpoint.
    pub(super) fn list_options(&self, endpoint: &str) -> BTreeMap<String, String> {
        let options = [
            ("path", self.locate()),
            ("endpoint", endpoint.to_owned()),
            ("access_key_id", format!("env:{KEY_VARIABLE}")),
            ("secret_access_key", format!("env:{SECRET_VARIABLE}")),
        ];
        options.map(|(name, value)| (name.to_owned(), value)).into()
    }

    pub(super) async fn delete_written(&mut self) -> anyhow::Result<()> {
        while let Some(path) = self.written.pop() {
            self.store.delete(&path).await?;
        }
        Ok(())
    }
}
