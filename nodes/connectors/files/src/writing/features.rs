//! Decides whether a table's Delta features allow a commit.
//!
//! INVARIANT: a feature that asks anything of a writer is either honoured or refused by its name.

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

/// The feature for timestamps without a time zone.
pub(super) const LOCAL_TIMESTAMPS: &str = "timestampNtz";
pub(super) const DELETION_VECTORS: &str = "deletionVectors";
/// The reader and writer versions from which on a protocol lists its features.
const LISTING_READER: u32 = 3;
const LISTING_WRITER: u32 = 7;

/// The features of writers in protocols that list none, each with the first version that has it.
const IMPLIED: [(&str, u32); 7] = [
    ("appendOnly", 2),
    ("invariants", 2),
    ("checkConstraints", 3),
    ("changeDataFeed", 4),
    ("generatedColumns", 4),
    ("columnMapping", 5),
    ("identityColumns", 6),
];
/// Further features that a table may list. They ask nothing of a writer that does not use them.
const HARMLESS: [&str; 4] = [LOCAL_TIMESTAMPS, DELETION_VECTORS, "domainMetadata", "vacuumProtocolCheck"];

/// The beginnings of keys in a column's metadata that ask for what the mesh cannot do, and their names in errors.
const COLUMN_DEMANDS: [(&str, &str); 3] = [
    ("delta.invariants", "an invariant"),
    ("delta.generationExpression", "a generated column"),
    ("delta.identity.", "an identity column"),
];

/// The content of a `protocol` action.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Protocol {
    min_reader_version: u32,
    min_writer_version: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    reader_features: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    writer_features: Option<Vec<String>>,
}

impl Protocol {
    pub(super) const OLDEST: Self =
        Self { min_reader_version: 1, min_writer_version: 2, reader_features: None, writer_features: None };

    /// Adds a feature of both readers and writers, and keeps all that the protocol has.
    pub(super) fn add_feature(&mut self, feature: &str) {
        let writer_version = self.min_writer_version;
        let maps_columns = self.min_reader_version == 2;
        let writer_features = self.writer_features.get_or_insert_with(|| {
            let implied = IMPLIED.iter().filter(|(_, since)| *since <= writer_version);
            implied.map(|(name, _)| (*name).to_owned()).collect()
        });
        let reader_features =
            self.reader_features.get_or_insert_with(|| Vec::from_iter(maps_columns.then(|| "columnMapping".into())));
        for features in [writer_features, reader_features] {
            if !features.iter().any(|name| name == feature) {
                features.push(feature.to_owned());
            }
        }
        self.min_reader_version = LISTING_READER;
        self.min_writer_version = LISTING_WRITER;
    }

    /// Names what the protocol asks of all writers, and the mesh does not know.
    pub(super) fn find_unknown(&self) -> Option<String> {
        if self.min_writer_version > LISTING_WRITER {
            return Some(format!("the writer version {}", self.min_writer_version));
        }
        let is_known = |name: &str| HARMLESS.contains(&name) || IMPLIED.iter().any(|(known, _)| *known == name);
        let unknown = self.writer_features.iter().flatten().find(|name| !is_known(name))?;
        Some(format!("the writer feature `{unknown}`"))
    }
}

/// What a commit does to the rows of its table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It only adds rows, or moves them to other files.
    Keeps,
    /// It removes files, and copies none of their rows.
    DropsFiles,
    /// It removes files, and keeps some of their rows.
    RewritesFiles,
}

/// Names what a key in a column's metadata asks for, if the mesh cannot do that.
pub(super) fn find_column_demand(key: &str) -> Option<&'static str> {
    COLUMN_DEMANDS.iter().find(|(beginning, _)| key.starts_with(beginning)).map(|(_, demand)| *demand)
}

/// Names what a property asks for, if a commit with this effect would not honour it.
pub(super) fn find_property_demand(key: &str, value: &str, effect: Effect) -> Option<String> {
    let is_on = value.eq_ignore_ascii_case("true");
    let is_unmet = match key {
        "delta.appendOnly" => is_on && effect != Effect::Keeps,
        // Readers take whole files for deleted and inserted rows, which is true unless rows were only copied.
        "delta.enableChangeDataFeed" => is_on && effect == Effect::RewritesFiles,
        "delta.columnMapping.mode" => !value.eq_ignore_ascii_case("none"),
        _ => key.starts_with("delta.constraints."),
    };
    is_unmet.then(|| format!("the property `{key}`"))
}

pub(super) fn refuse_demand<T>(folder: &str, demand: &str) -> Result<T> {
    Err(MeshError::source_refused(format!(
        "`{folder}` has {demand}, which this commit cannot honour; remove it with the program that has set it"
    )))
}
