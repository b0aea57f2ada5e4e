//! `greylag policy test CASES`: `cases::document` describes the file format.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use greylag_server::cases;

use crate::cli::terminal::{TextTable, print_line};

#[derive(Debug, Args)]
pub struct TestArgs {
    /// YAML file that names policies, tables, principals and cases
    file: PathBuf,
    /// Only run cases whose name contains this text
    #[arg(long)]
    only: Option<String>,
}

pub fn run(args: &TestArgs) -> anyhow::Result<ExitCode> {
    let mut outcomes = cases::run(&args.file)?;
    if let Some(part) = &args.only {
        outcomes.retain(|outcome| outcome.name.contains(part.as_str()));
        anyhow::ensure!(!outcomes.is_empty(), "no case has a name that contains `{part}`");
    }
    let mut table = TextTable::new(["case", "result", "decided by"]);
    let mut failed = 0;
    for outcome in &outcomes {
        let passed = outcome.differences.is_empty();
        failed += usize::from(!passed);
        let result = if passed { "passed" } else { "FAILED" };
        table.add_row([outcome.name.as_str(), result, &outcome.policies.join("\n")]);
    }
    print_line!("{table}");
    for outcome in outcomes.iter().filter(|outcome| !outcome.differences.is_empty()) {
        print_line!("\n{}", outcome.name);
        outcome.differences.iter().for_each(|line| print_line!("  {line}"));
    }
    print_line!("{} passed, {failed} failed", outcomes.len() - failed);
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
