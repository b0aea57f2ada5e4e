//! `greylag demo`: the demo, with the prompt of `greylag sql`.

use std::process::ExitCode;

use greylag_client::Connection;
use greylag_demo::demo::{DemoArgs, run_with_prompt};

use super::{render::Format, sql::prompt};

pub async fn run(args: DemoArgs) -> anyhow::Result<ExitCode> {
    run_with_prompt(args, async |connection: Connection| prompt(&connection, Format::Table).await).await
}
