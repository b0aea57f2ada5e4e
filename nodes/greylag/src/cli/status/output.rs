//! Writes the parts of a status in the chosen format.
//!
//! INVARIANT: in a machine-readable format, the standard output has only rows.

use std::process::ExitCode;

use arrow::array::RecordBatch;
use futures::{StreamExt, stream};

use crate::cli::{
    render::{self, Format},
    terminal::{print_line, print_message},
};

pub fn print_remark(format: Format, remark: &str) {
    match format {
        Format::Table => print_line!("{remark}"),
        _ => print_message!("{remark}"),
    }
}

pub async fn print_batch(format: Format, title: &str, batch: RecordBatch) -> anyhow::Result<()> {
    if format == Format::Table {
        print_line!("{title}");
    }
    render::write(format, batch.schema(), stream::iter([Ok(batch)]).boxed(), &mut std::io::stdout()).await?;
    Ok(())
}

pub fn choose_exit_code(is_well: bool) -> ExitCode {
    if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
