//! No refresh of a materialized view is lost or doubled. The view has a table's keys, so its rows are known exactly.

use super::{Check, violate};
use crate::world::stored::Content;

const NAME: &str = "refreshed-once";

pub fn check_commits(commits: &[Content], rows: usize) -> Check {
    let mut former = 0;
    for Content { version, values } in commits {
        if version.run <= former {
            return violate(NAME, format!("run {} has committed after run {former}", version.run));
        }
        if !values.iter().copied().eq(1..=rows as i64) {
            return violate(
                NAME,
                format!("version {} has {} rows, not the keys 1 to {rows}", version.number, values.len()),
            );
        }
        former = version.run;
    }
    Ok(())
}

/// For a refresh that was acknowledged, or that a healed mesh had time for. `before` is the table's version at its
/// request.
pub fn check_published(before: u64, published: u64) -> Check {
    match published > before {
        true => Ok(()),
        false => {
            violate(NAME, format!("a refresh was requested at version {before}, but version {published} is published"))
        }
    }
}
