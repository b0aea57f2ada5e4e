//! The protocol and the metadata of a written table: its features, columns, partitions and properties.
//!
//! INVARIANT: a definition is derived from the table's latest one, so it keeps whatever other writers have set.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use delta_kernel::{
    Snapshot,
    engine::arrow_conversion::{TryFromArrow, TryFromKernel},
    schema::StructType,
};
use greylag_protocol::{MeshError, Result, state::FOLLOWED_RETENTION_MAX};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::features::{DELETION_VECTORS, LOCAL_TIMESTAMPS, Protocol};

/// The property with `StoredVersion::fingerprint`.
pub(super) const FINGERPRINT: &str = "greylag.fingerprint";
/// The property of a table whose view follows a table of a database.
const FOLLOWS: &str = "greylag.follows";
/// The property that lets writers add deletion vectors.
const ENABLES_VECTORS: &str = "delta.enableDeletionVectors";
/// The property that says for how long removed files are kept.
const REMOVED_FILE_RETENTION: &str = "delta.deletedFileRetentionDuration";
/// The property with the value that the mesh has given the former one. Any other value comes from another writer.
const OWN_RETENTION: &str = "greylag.retention";
/// Earlier releases set this property, and the retention, with every commit.
const FORMER_VERSION: &str = "greylag.version";
const FORMER_PROPERTIES: [&str; 3] = [FORMER_VERSION, "greylag.watermark", "greylag.openFiles"];
/// The keys in a column's metadata that belong to the mesh begin with this.
const OWN_MARKS: &str = "greylag.";
/// Spark keeps the description of a column under this key.
const COMMENT: &str = "comment";

#[derive(Clone, PartialEq)]
pub(super) struct Definition {
    pub protocol: Protocol,
    metadata: Metadata,
    /// The columns in the types in which they are stored, including the partition columns.
    pub columns: SchemaRef,
}

/// The content of a `metaData` action.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    format: Value,
    schema_string: String,
    partition_columns: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_time: Option<i64>,
    configuration: BTreeMap<String, String>,
}

impl Definition {
    pub(super) fn read(snapshot: &Snapshot) -> Result<Self> {
        let configuration = snapshot.table_configuration();
        let columns = Schema::try_from_kernel(snapshot.schema().as_ref()).map_err(refuse_definition)?;
        Ok(Self {
            protocol: transcribe(configuration.protocol())?,
            metadata: transcribe(configuration.metadata())?,
            columns: Arc::new(columns),
        })
    }

    /// Defines a new table.
    pub(super) fn new(columns: &SchemaRef, partition_by: &[String]) -> Result<Self> {
        let metadata = Metadata {
            id: uuid::Uuid::new_v4().to_string(),
            format: json!({"provider": "parquet", "options": {}}),
            ..Metadata::default()
        };
        let mut definition = Self { protocol: Protocol::OLDEST, metadata, columns: Arc::new(Schema::empty()) };
        definition.set_columns(columns, partition_by)?;
        Ok(definition)
    }

    pub(super) fn follows(&self) -> bool {
        !self.get_property(FOLLOWS).is_empty()
    }

    /// A followed table may have deletion vectors, unless another program has switched them off.
    pub(super) fn set_follows(&mut self, follows: bool) {
        if !follows {
            self.metadata.configuration.remove(FOLLOWS);
            return;
        }
        self.set_property(FOLLOWS, "true".to_owned());
        self.metadata.configuration.entry(ENABLES_VECTORS.to_owned()).or_insert_with(|| "true".to_owned());
        if self.allows_deletion_vectors() {
            self.protocol.add_feature(DELETION_VECTORS);
        }
    }

    pub(super) fn allows_deletion_vectors(&self) -> bool {
        self.get_property(ENABLES_VECTORS).eq_ignore_ascii_case("true")
    }

    /// Returns how long replaced versions stay readable in a source with this retention.
    pub(super) fn limit_retention(&self, retention: Duration) -> Duration {
        if self.follows() { retention.min(FOLLOWED_RETENTION_MAX) } else { retention }
    }

    pub(super) fn get_partition_columns(&self) -> &[String] {
        &self.metadata.partition_columns
    }

    pub(super) fn get_properties(&self) -> &BTreeMap<String, String> {
        &self.metadata.configuration
    }

    /// Returns a property, or an empty string if it is not set.
    pub(super) fn get_property(&self, key: &str) -> &str {
        self.metadata.configuration.get(key).map_or("", String::as_str)
    }

    pub(super) fn set_property(&mut self, key: &str, value: String) {
        self.metadata.configuration.insert(key.to_owned(), value);
    }

    /// Returns whether the table has these columns and partitions, apart from what other writers have noted about them.
    pub(super) fn has_columns(&self, columns: &Schema, partition_by: &[String]) -> bool {
        let mut pairs = self.columns.fields().iter().zip(columns.fields());
        self.columns.fields().len() == columns.fields().len()
            && self.metadata.partition_columns == partition_by
            && pairs.all(|(own, other)| is_same_column(own, other))
    }

    /// Gives the table other columns. A column that stays keeps what other writers have noted about it.
    pub(super) fn set_columns(&mut self, columns: &SchemaRef, partition_by: &[String]) -> Result<()> {
        if self.has_columns(columns, partition_by) {
            return Ok(());
        }
        let mut schema = json!(StructType::try_from_arrow(columns.as_ref()).map_err(refuse_definition)?);
        let former: Value = serde_json::from_str(&self.metadata.schema_string).unwrap_or_default();
        for (position, field) in columns.fields().iter().enumerate() {
            let Some((former_position, former_field)) = self.columns.column_with_name(field.name()) else { continue };
            let stated = &former["fields"][former_position];
            if is_same_column(former_field, field) {
                schema["fields"][position] = stated.clone();
            } else if let Some(comment) = stated["metadata"].get(COMMENT) {
                schema["fields"][position]["metadata"][COMMENT] = comment.clone();
            }
        }
        let stated: StructType = serde_json::from_value(schema.clone()).map_err(refuse_definition)?;
        self.columns = Arc::new(Schema::try_from_kernel(&stated).map_err(refuse_definition)?);
        self.metadata.schema_string = schema.to_string();
        self.metadata.partition_columns = partition_by.to_vec();
        if columns.flattened_fields().iter().any(|field| matches!(field.data_type(), DataType::Timestamp(_, None))) {
            self.protocol.add_feature(LOCAL_TIMESTAMPS);
        }
        Ok(())
    }

    /// Returns whether another writer has chosen for how long removed files are kept.
    pub(super) fn has_foreign_retention(&self) -> bool {
        let stated = self.get_property(REMOVED_FILE_RETENTION);
        let is_of_earlier_release = !self.get_property(FORMER_VERSION).is_empty() && stated.ends_with(" seconds");
        !stated.is_empty() && stated != self.get_property(OWN_RETENTION) && !is_of_earlier_release
    }

    /// States the source's retention for other writers, unless one of them has chosen another.
    pub(super) fn set_retention(&mut self, retention: Duration) {
        if !self.has_foreign_retention() {
            let interval = format!("interval {} seconds", self.limit_retention(retention).as_secs());
            self.set_property(REMOVED_FILE_RETENTION, interval.clone());
            self.set_property(OWN_RETENTION, interval);
        }
        self.metadata.configuration.retain(|key, _| !FORMER_PROPERTIES.contains(&key.as_str()));
    }

    /// Lists the actions that turn `former` into this definition. Each makes concurrent commits of other writers fail, so
    /// there are none without a change.
    pub(super) fn list_actions(&self, former: Option<&Self>) -> Vec<Value> {
        let mut actions = Vec::new();
        if former.is_none_or(|former| former.protocol != self.protocol) {
            actions.push(json!({"protocol": self.protocol}));
        }
        if former.is_none_or(|former| former.metadata != self.metadata) {
            actions.push(json!({"metaData": self.metadata}));
        }
        actions
    }
}

fn is_same_column(one: &Field, other: &Field) -> bool {
    one.name() == other.name() && one.data_type() == other.data_type() && list_marks(one) == list_marks(other)
}

fn list_marks(column: &Field) -> BTreeMap<&String, &String> {
    column.metadata().iter().filter(|(key, _)| key.starts_with(OWN_MARKS)).collect()
}

/// Copies an action of the kernel, whose fields cannot be changed, by way of its JSON.
fn transcribe<T: DeserializeOwned>(action: &impl Serialize) -> Result<T> {
    serde_json::to_value(action).and_then(serde_json::from_value).map_err(refuse_definition)
}

fn refuse_definition(error: impl std::fmt::Display) -> MeshError {
    MeshError::source_refused(format!("Delta cannot store these columns: {error}"))
}
