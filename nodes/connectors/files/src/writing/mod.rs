//! Writes the Delta tables of materialized views and of memories. Each table is one folder of a writable source.
//!
//! | module | does |
//! |---|---|
//! | `steps` | answers the write requests for the table of a materialized view |
//! | `stage`, `manifest` | write a run's rows as Parquet files, and describe the version that they would make |
//! | `memories`, `segments` | commit changes of memories, in files that each have one owner |
//! | `clean` | checkpoints the log, and deletes what no kept version needs |
//! | `log` | reads a version, and writes the actions of the next |
//! | `columns` | converts columns to Delta's types, and back |
//! | `folder`, `reader` | create, read and delete files |
//! | `names`, `errors` | define the file names and the errors that these modules share |
//!
//! The Delta kernel reads the log and writes its checkpoints, but commits are written here. A transaction of the kernel
//! lives in one process, while any edge has to be able to commit what another edge has staged.
//!
//! INVARIANT: a commit is one file, which is created only if it does not exist. Only tables that this mesh has created
//! are changed.

mod clean;
mod columns;
mod errors;
mod folder;
mod log;
mod manifest;
mod memories;
mod names;
mod reader;
mod segments;
mod stage;
mod steps;

pub(crate) use self::{
    columns::restore_columns,
    manifest::open_staged,
    memories::{MemoryTable, check_privacy},
    names::find_run,
    steps::take_step,
};
