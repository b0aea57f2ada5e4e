//! `[stages]`: where the stages of long statements keep their output.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Stages {
    /// The store has `path` and the other options of a `files` source in an object store. If it is empty, output stays
    /// on the disks of the workers.
    pub store: BTreeMap<String, String>,
}
