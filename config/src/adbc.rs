//! `[adbc.NAME]`: a driver that sources may use. Only the node names libraries: declaring a source must not run code.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdbcDriver {
    pub library: PathBuf,
    /// The function that initialises it; derived from the library's name if absent.
    pub entrypoint: Option<String>,
    /// Given to the driver for every source.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// The driver's options that a source may set itself.
    #[serde(default)]
    pub source_options: Vec<String>,
}
