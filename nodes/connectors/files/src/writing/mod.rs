//! Writes the Delta tables of materialized views, of statements and of memories. Each table is one folder of a writable source.
//!
//! | module | does |
//! |---|---|
//! | `steps` | answers the write requests for the table of a materialized view |
//! | `stage`, `manifest` | merge a run's rows with the stored ones, and describe the version that they would make |
//! | `changes`, `deletion_vector` | apply the changes of a followed table, and mark the rows that they replace |
//! | `table_steps`, `edit`, `table_versions` | answer the requests for a table that statements write, stage their rows, and find its versions |
//! | `export` | writes the file of `COPY .. TO` |
//! | `memories`, `segments` | commit changes of memories, in files that each have one owner |
//! | `compact` | merges small files |
//! | `clean` | checkpoints the log, and deletes what no kept version needs |
//! | `log`, `data_file` | read a version, and write the actions of the next |
//! | `replayed` | remembers the latest version of each followed table |
//! | `definition`, `features` | keep what other writers have set, and refuse what cannot be honoured |
//! | `file_writer`, `statistics` | write rows as Parquet files, and describe those for the log |
//! | `pruning`, `row_hash` | find the files and rows that a change concerns |
//! | `columns` | converts columns to Delta's types, and back |
//! | `folder`, `reader` | create, read and delete files |
//! | `names`, `errors` | define the file names and the errors that these modules share |
//!
//! The Delta kernel reads the log and writes its checkpoints, but commits are written here. A transaction of the kernel
//! lives in one process, while any edge has to be able to commit what another edge has staged.
//!
//! INVARIANT: a commit is one file, which is created only if it does not exist. Only tables that this mesh has created
//! are changed.

mod changes;
mod clean;
mod columns;
mod compact;
mod data_file;
mod definition;
mod deletion_vector;
mod edit;
mod errors;
mod export;
mod features;
mod file_writer;
mod folder;
mod log;
mod manifest;
mod memories;
mod names;
mod pruning;
mod reader;
mod replayed;
mod row_hash;
mod segments;
mod stage;
mod statistics;
mod steps;
mod table_steps;
mod table_versions;

pub(crate) use self::{
    columns::restore_columns,
    manifest::open_staged,
    memories::{MemoryTable, check_privacy},
    names::find_run,
    replayed::ReplayedVersions,
    steps::take_step,
    table_steps::take_table_step,
    table_versions::WrittenTables,
};
