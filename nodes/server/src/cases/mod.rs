//! Tests policies on cases, without a mesh. A case says who accesses which tables at what time, and the expected
//! result. `greylag policy test` prints the results; the HTTP server tests what its mesh has declared.
//!
//! INVARIANT: policies are parsed, checked and evaluated by the same code as in a policy actor.

mod document;
mod judge;
mod setup;
mod value;

#[cfg(test)]
mod cases_test;

use std::path::Path;

use anyhow::Context;
use greylag_protocol::{ErrorCode, MeshError, state::Resource};
use serde_json::json;

pub use document::Person;
pub use judge::Outcome;
pub use setup::{locate_error, make_principal};
pub use value::{instant, parse_field};

/// Judges all cases of a file.
pub fn run(file: &Path) -> anyhow::Result<Vec<Outcome>> {
    let text = std::fs::read_to_string(file).with_context(|| format!("`{}`", file.display()))?;
    let read = |name: &str| {
        let path = file.parent().unwrap_or(Path::new(".")).join(name);
        std::fs::read_to_string(&path)
            .map_err(|e| MeshError::invalid_resource(format!("`{}` cannot be read: {e}", path.display())))
    };
    let judged = judged(&text, &read, Vec::new()).with_context(|| format!("`{}`", file.display()));
    Ok(judged.map_err(|error| flatten_error(&error))?)
}

/// Judges cases by the resources that a mesh has declared, and returns the outcomes as JSON. They cannot name files.
pub fn run_declared(text: &str, declared: Vec<Resource>) -> greylag_protocol::Result<serde_json::Value> {
    let read = |name: &str| {
        let message = format!("the file `{name}` cannot be read from here: write its content as `documents`");
        Err(MeshError::invalid_resource(message))
    };
    let outcomes =
        judged(text, &read, declared).map_err(|error| MeshError::invalid_resource(flatten_error(&error).message))?;
    let failed = outcomes.iter().filter(|outcome| !outcome.differences.is_empty()).count();
    let cases = outcomes.iter().map(|Outcome { name, policies, differences }| {
        json!({ "name": name, "passed": differences.is_empty(), "policies": policies, "differences": differences })
    });
    Ok(json!({ "passed": outcomes.len() - failed, "failed": failed, "cases": cases.collect::<Vec<_>>() }))
}

fn judged(text: &str, read: setup::Read<'_>, declared: Vec<Resource>) -> anyhow::Result<Vec<Outcome>> {
    let setup = setup::load(text, read, declared)?;
    let judge_case = |(at, case): (usize, &document::Case)| {
        let judged =
            judge::judge(&setup, case).map_err(|e| setup::locate_error(&setup.outline, "cases", &at.to_string(), e));
        judged.with_context(|| format!("case `{}`", case.name))
    };
    setup.cases.iter().enumerate().map(judge_case).collect()
}

/// Moves an error's context into its message, because an error with a code is printed without context.
pub fn flatten_error(error: &anyhow::Error) -> MeshError {
    let texts = error
        .chain()
        .map(|cause| cause.downcast_ref::<MeshError>().map_or_else(|| cause.to_string(), |ours| ours.message.clone()));
    let code = error.downcast_ref::<MeshError>().map_or(ErrorCode::InvalidResource, |ours| ours.code);
    MeshError::new(code, texts.collect::<Vec<_>>().join(": "))
}
