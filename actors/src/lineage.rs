//! Writes the run events of OpenLineage, and passes them to the node's exporter. They name tables and columns, and have no
//! statements and no values.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use arrow::{datatypes::SchemaRef, temporal_conversions::timestamp_ms_to_datetime};
use greylag_protocol::{
    MeshError,
    lineage::{ColumnOrigin, Derivation, Lineage},
    name::TableName,
    postgres::ColumnType,
};
use serde_json::{Map, Value, json};
use uuid::Uuid;

const PRODUCER: &str = concat!("urn:greylag:", env!("CARGO_PKG_VERSION"));
const EVENT_SCHEMA: &str = "https://openlineage.io/spec/2-0-2/OpenLineage.json#/$defs/RunEvent";

/// Takes events in JSON without waiting, and drops those for which it has no room.
pub trait LineageExporter: Send + Sync + 'static {
    fn export(&self, event: String);
}

/// The node's exporter, and the namespace of its jobs and datasets.
#[derive(Default)]
pub struct LineageReporter(OnceLock<(Arc<dyn LineageExporter>, String)>);

/// One run of a job.
pub(crate) struct LineageRun {
    pub id: Uuid,
    pub job: String,
    /// It is `REFRESH`, `CHECK` or `WRITE`.
    pub kind: &'static str,
    /// The full names of the tables that it reads, beside those in the lineage of its output.
    pub inputs: BTreeSet<String>,
    pub output: Option<Output>,
}

/// A table or view that a run has written.
pub(crate) struct Output {
    pub table: TableName,
    pub columns: SchemaRef,
    pub lineage: Lineage,
    pub change: Option<Lifecycle>,
}

/// What a run has done to a table or view as a whole.
pub(crate) enum Lifecycle {
    Created,
    Replaced,
    /// It had this name before.
    Renamed(TableName),
    Dropped,
}

#[derive(Clone, Copy)]
pub(crate) enum RunState<'a> {
    Started,
    Completed,
    Failed(&'a MeshError),
}

impl LineageReporter {
    pub fn export_to(&self, exporter: Arc<dyn LineageExporter>, mesh: &str) {
        self.0.get_or_init(|| (exporter, format!("greylag://{mesh}")));
    }

    pub(crate) fn is_reported(&self) -> bool {
        self.0.get().is_some()
    }

    pub(crate) fn report(&self, run: &LineageRun, state: RunState<'_>, unix_ms: u64) {
        if let Some((exporter, namespace)) = self.0.get() {
            exporter.export(write_event(namespace, run, state, unix_ms).to_string());
        }
    }
}

fn write_event(namespace: &str, run: &LineageRun, state: RunState<'_>, unix_ms: u64) -> Value {
    let (event_type, run_facets) = match state {
        RunState::Started => ("START", json!({})),
        RunState::Completed => ("COMPLETE", json!({})),
        RunState::Failed(error) => {
            // The message of an error may quote a value, so only its code is sent.
            let failure = json!({"message": error.code.to_string(), "programmingLanguage": "SQL"});
            ("FAIL", json!({"errorMessage": write_facet("1-0-1", "ErrorMessageRunFacet", failure)}))
        }
    };
    let job_type = json!({"processingType": "BATCH", "integration": "GREYLAG", "jobType": run.kind});
    let mut inputs = run.inputs.clone();
    inputs.extend(run.output.iter().flat_map(|output| &output.lineage.tables).map(ToString::to_string));
    let origins = run.output.iter().flat_map(|output| output.lineage.columns.values().flatten());
    inputs.extend(origins.map(|origin| origin.table.to_string()));
    let time = timestamp_ms_to_datetime(unix_ms.cast_signed()).unwrap_or_default();
    json!({
        "eventType": event_type,
        "eventTime": time.and_utc().to_rfc3339(),
        "producer": PRODUCER,
        "schemaURL": EVENT_SCHEMA,
        "run": {"runId": run.id.to_string(), "facets": run_facets},
        "job": {
            "namespace": namespace,
            "name": run.job,
            "facets": {"jobType": write_facet("2-0-3", "JobTypeJobFacet", job_type)},
        },
        "inputs": inputs.iter().map(|name| json!({"namespace": namespace, "name": name})).collect::<Value>(),
        "outputs": run.output.iter().map(|output| write_output(namespace, output)).collect::<Value>(),
    })
}

fn write_output(namespace: &str, output: &Output) -> Value {
    let fields = output.columns.fields().iter().map(|field| {
        let column_type = ColumnType::of(field);
        let brackets = if column_type.is_array { "[]" } else { "" };
        json!({"name": field.name(), "type": format!("{}{brackets}", column_type.of.sql_name)})
    });
    let columns = output.lineage.columns.iter().map(|(column, origins)| {
        let origins: Value = origins.iter().map(|origin| write_origin(namespace, origin)).collect();
        (column.clone(), json!({"inputFields": origins}))
    });
    let mut facets = json!({
        "schema": write_facet("1-1-1", "SchemaDatasetFacet", json!({"fields": fields.collect::<Value>()})),
        "columnLineage": write_facet("1-2-0", "ColumnLineageDatasetFacet", json!({"fields": columns.collect::<Map<_, _>>()})),
    });
    if let Some(change) = &output.change {
        let facet = write_lifecycle(namespace, change);
        facets["lifecycleStateChange"] = write_facet("1-0-1", "LifecycleStateChangeDatasetFacet", facet);
    }
    json!({"namespace": namespace, "name": output.table.to_string(), "facets": facets})
}

fn write_lifecycle(namespace: &str, change: &Lifecycle) -> Value {
    match change {
        Lifecycle::Created => json!({"lifecycleStateChange": "CREATE"}),
        Lifecycle::Replaced => json!({"lifecycleStateChange": "OVERWRITE"}),
        Lifecycle::Dropped => json!({"lifecycleStateChange": "DROP"}),
        Lifecycle::Renamed(former) => json!({
            "lifecycleStateChange": "RENAME",
            "previousIdentifier": {"namespace": namespace, "name": former.to_string()},
        }),
    }
}

fn write_origin(namespace: &str, origin: &ColumnOrigin) -> Value {
    let subtype = match origin.derivation {
        Derivation::Copied => "IDENTITY",
        Derivation::Aggregated => "AGGREGATION",
        _ => "TRANSFORMATION",
    };
    json!({
        "namespace": namespace,
        "name": origin.table.to_string(),
        "field": origin.column,
        "transformations": [{"type": "DIRECT", "subtype": subtype}],
    })
}

fn write_facet(version: &str, name: &str, mut facet: Value) -> Value {
    facet["_producer"] = PRODUCER.into();
    facet["_schemaURL"] = format!("https://openlineage.io/spec/facets/{version}/{name}.json#/$defs/{name}").into();
    facet
}
