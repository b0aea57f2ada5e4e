//! The arguments of `greylag bench peers`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
pub struct PeersArgs {
    /// An empty PostgreSQL database, as `postgres://user:password@host:port/database`
    #[arg(long)]
    pub(super) postgres: Option<String>,
    /// An empty MariaDB or MySQL database, as `mysql://user:password@host:port/database`
    #[arg(long)]
    pub(super) mysql: Option<String>,
    /// An S3 bucket to write to, as `http://host:port/bucket`. Its keys are in `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`
    #[arg(long, value_name = "URL")]
    pub(super) s3: Option<String>,
    /// A Python that has the packages of DuckDB, its extensions, and DataFusion
    #[arg(long, default_value = "python3")]
    pub(super) python: PathBuf,
    /// The program `trino-server`, to compare `tpcds-sources` with Trino too
    #[arg(long, value_name = "PATH")]
    pub(super) trino: Option<PathBuf>,
    /// Scale of the data
    #[arg(long, default_value_t = 0.1)]
    pub(super) scale: f64,
    /// Runs of each statement, of which the median counts. First runs have new processes each time
    #[arg(long, default_value_t = 5)]
    pub(super) rounds: usize,
    /// Measures only these
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Workload::value_variants().to_vec())]
    pub(super) only: Vec<Workload>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// First runs over a wide log of clicks in Parquet, in the manner of ClickBench
    Clicks,
    /// First runs of groups and joins in Parquet, in the manner of H2O's db-benchmark
    Groups,
    /// A grouping and a join of four times their memory limit
    Spilling,
    /// Look-ups by 1 and 16 clients, beside `postgres_fdw`
    Fdw,
    /// `COPY` of a table to psql, beside PostgreSQL itself
    Copy,
    /// First runs of TPC-DS on Parquet files
    TpcdsFiles,
    /// First runs of TPC-DS with its dimensions in PostgreSQL, also behind a row filter
    TpcdsSources,
    /// First runs of TPC-H on two workers and on one
    Workers,
    /// A join of four times a node's memory, on four workers
    LargeJoin,
    /// That join with its stages' output kept, while one of the workers is killed
    LostWorker,
    /// Look-ups in one pool while another is saturated
    Pools,
    /// The busiest of 2, 4 and 8 workers
    Shares,
    /// TPC-H on Parquet files
    Files,
    /// TPC-H across three sources
    Sources,
    /// Selective joins across sources
    Joins,
    /// All rows of a large table
    Extract,
    /// Single rows by their keys, for many clients
    LookUps,
    /// First runs over one CSV file, of 200 MB at scale 0.1
    Csv,
    /// First runs over 10,000 Parquet files
    ManyFiles,
    /// First runs over a partitioned table in S3
    S3,
    /// First runs over Delta and Iceberg tables with deleted rows, and the files that one key fetches
    Lakes,
}
