//! Opens data directories and backups of other releases: converts those of earlier ones, and refuses those of later
//! ones. `legacy` has the readers of old formats, and is private to this module.

mod backup;
mod directory;
mod legacy;
mod log_image;
#[cfg(test)]
mod migration_test;

use std::fmt::Display;

use greylag_protocol::{ErrorCode, MeshError};

pub(crate) use directory::migrate_directory;

/// GL4009 for a format that is neither the `current` one nor that of an earlier release.
fn refuse_format(what: &str, found: impl Into<u64>, current: impl Into<u64>) -> MeshError {
    let (found, current) = (found.into(), current.into());
    let why = match found > current {
        true => format!("this release is too old for it, and reads up to {current}"),
        false => "only an unreleased build wrote that".to_owned(),
    };
    MeshError::new(ErrorCode::ProtocolVersion, format!("{what} has format {found}: {why}. Nothing was changed"))
}

fn report_damage(why: impl Display) -> MeshError {
    MeshError::new(ErrorCode::DataDamaged, format!("it is damaged: {why}"))
}
