//! Servers that a node calls by itself: `[model]`, `[embeddings]`, `[traces]` and `[lineage]`. Each is off without a
//! URL.

use std::{collections::BTreeMap, path::PathBuf};

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

/// An OpenAI-style endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Model {
    /// What precedes `/chat/completions`.
    pub url: Option<String>,
    /// The model's name at that endpoint.
    pub name: String,
    /// A reference to its API key (`env:NAME`, `file:/path`).
    pub key: Option<String>,
    /// CAs for that server; the public ones if absent.
    pub ca: Option<PathBuf>,
    /// Allows a URL without TLS beyond loopback.
    pub allow_http: bool,
    /// Whether it corrects statements, besides answering questions.
    pub repair: bool,
    /// Time limit of one call, with its retries.
    pub timeout_ms: u64,
    /// Repairs and questions at the same time.
    pub tasks_max: u32,
    /// Calls for one question.
    pub steps_max: u32,
}

/// An OpenAI-style endpoint for the vectors of memories. The keys mean what they do in [`Model`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Embeddings {
    /// What precedes `/embeddings`.
    pub url: Option<String>,
    pub name: String,
    pub key: Option<String>,
    pub ca: Option<PathBuf>,
    pub allow_http: bool,
}

/// A collector that takes OTLP over HTTP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Traces {
    /// What precedes `/v1/traces`.
    pub url: Option<String>,
    pub ca: Option<PathBuf>,
    pub allow_http: bool,
    /// Of the statements without a `traceparent`, one in this many is traced. 0: none.
    pub sample_one_in: u32,
    /// References to the values of headers, such as `authorization`.
    pub headers: BTreeMap<String, String>,
}

/// A server that takes the events of OpenLineage over HTTP.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct LineageServer {
    /// The whole URL to which events are posted.
    pub url: Option<String>,
    /// A reference to a bearer token.
    pub key: Option<String>,
    pub ca: Option<PathBuf>,
    pub allow_http: bool,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            url: None,
            name: "default".into(),
            key: None,
            ca: None,
            allow_http: false,
            repair: true,
            timeout_ms: 30_000,
            tasks_max: 8,
            steps_max: 8,
        }
    }
}

impl Default for Embeddings {
    fn default() -> Self {
        Self { url: None, name: "default".into(), key: None, ca: None, allow_http: false }
    }
}

impl Default for Traces {
    fn default() -> Self {
        Self { url: None, ca: None, allow_http: false, sample_one_in: 1, headers: BTreeMap::new() }
    }
}

impl Model {
    pub(crate) fn validate(&self) -> Result<()> {
        let ranges = [
            ("timeout_ms", self.timeout_ms, 3_600_000),
            ("tasks_max", self.tasks_max.into(), 1_024),
            ("steps_max", self.steps_max.into(), 32),
        ];
        let Some((key, _, max)) = ranges.iter().find(|(_, value, max)| !(1..=*max).contains(value)) else {
            return Ok(());
        };
        Err(MeshError::invalid_config(format!("`model.{key}` must be from 1 to {max}")))
    }
}
