//! Sends the node's spans to a collector, by OTLP over HTTP. A thread of the library batches them and retries; spans
//! for which its queue has no room are dropped, so a collector that is slow or gone delays no statement.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use greylag_actors::{
    ports::edge::Secrets,
    trace::{SpanExporter, SpanKind, SpanRecord, SpanValue},
};
use greylag_config::NodeConfig;
use greylag_egress::{Route, Server};
use greylag_gateways::outbound::Endpoint;
use greylag_protocol::{MeshError, NodeId, Result};
use opentelemetry::{
    InstrumentationScope, KeyValue,
    trace::{self as otel, SpanContext, SpanId, Status, TraceFlags},
};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{BatchConfigBuilder, BatchSpanProcessor, SpanData, SpanProcessor},
};
use tokio::runtime::Handle;

/// Spans that wait to be sent.
const QUEUE_MAX: usize = 16_384;
const BATCH_DELAY: Duration = Duration::from_secs(1);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for the last spans when the node stops.
const FLUSH_MAX: Duration = Duration::from_secs(2);

/// A collector whose configuration has been checked.
#[derive(Debug)]
pub struct Collector {
    endpoint: Endpoint,
    headers: Headers,
    runtime: Handle,
    is_failing: AtomicBool,
}

struct Headers(Vec<(String, String)>);

impl std::fmt::Debug for Headers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

pub struct OtlpExporter(BatchSpanProcessor);

impl Collector {
    /// `None` if the configuration names none. GL6001 naming the key.
    pub fn find(config: &NodeConfig, secrets: &dyn Secrets) -> Result<Option<Self>> {
        let traces = &config.traces;
        let Some(url) = &traces.url else { return Ok(None) };
        let route = Route::new(&config.egress, Server::Configured);
        let endpoint =
            Endpoint::on_route(&route, "traces", [url, "/v1/traces"], traces.ca.as_deref(), traces.allow_http)?;
        let mut headers = Vec::new();
        for (name, reference) in &traces.headers {
            let wrong = |why: &str| MeshError::invalid_config(format!("`traces.headers.{name}`: {why}"));
            let value = secrets.resolve(reference).map_err(|error| wrong(&error.message))?.trim().to_owned();
            Request::builder().header(name, &value).body(()).map_err(|_| wrong("this is not a valid header"))?;
            headers.push((name.clone(), value));
        }
        Ok(Some(Self { endpoint, headers: Headers(headers), runtime: Handle::current(), is_failing: false.into() }))
    }

    pub fn start(mut self, config: &NodeConfig, node: NodeId) -> Result<Arc<OtlpExporter>> {
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_protocol(Protocol::HttpBinary)
            .with_timeout(EXPORT_TIMEOUT)
            .with_headers(std::mem::take(&mut self.headers.0).into_iter().collect())
            .with_http_client(self)
            .build()
            .map_err(|error| MeshError::invalid_config(format!("`traces`: {error}")))?;
        let batching = BatchConfigBuilder::default().with_max_queue_size(QUEUE_MAX).with_scheduled_delay(BATCH_DELAY);
        let mut processor = BatchSpanProcessor::builder(exporter).with_batch_config(batching.build()).build();
        let attributes = [
            ("service.name", "greylag".to_owned()),
            ("service.namespace", config.mesh.clone()),
            ("service.instance.id", node.to_string()),
            ("service.version", config.release().name),
            ("greylag.node.name", config.name.clone()),
        ];
        let attributes = attributes.map(|(key, value)| KeyValue::new(key, value));
        processor.set_resource(&Resource::builder_empty().with_attributes(attributes).build());
        Ok(Arc::new(OtlpExporter(processor)))
    }
}

#[async_trait]
impl HttpClient for Collector {
    /// The library's thread has no runtime. The request goes to the configured URL, whatever its variables say.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (endpoint, (head, body)) = (self.endpoint.clone(), request.into_parts());
        let sent = self.runtime.spawn(async move { endpoint.post(head.headers, body, EXPORT_TIMEOUT).await }).await?;
        let failure = match &sent {
            Ok(response) => (!response.status().is_success()).then(|| response.status().to_string()),
            Err(why) => Some(why.clone()),
        };
        let was_failing = self.is_failing.swap(failure.is_some(), Ordering::Relaxed);
        match failure {
            Some(why) if !was_failing => tracing::warn!(why, "the collector of traces takes no spans"),
            None if was_failing => tracing::info!("the collector of traces takes spans again"),
            _ => {}
        }
        Ok(sent?)
    }
}

impl OtlpExporter {
    /// Sends what waits.
    pub async fn stop(self: Arc<Self>) {
        let _ = tokio::task::spawn_blocking(move || self.0.shutdown_with_timeout(FLUSH_MAX)).await;
    }
}

impl SpanExporter for OtlpExporter {
    fn export(&self, SpanRecord { name, kind, own, parent, started, attributes, error }: SpanRecord) {
        let attributes = attributes.into_iter().map(|(key, value)| match value {
            SpanValue::Text(text) => KeyValue::new(key, text),
            SpanValue::Count(count) => KeyValue::new(key, i64::try_from(count).unwrap_or(i64::MAX)),
        });
        let (trace, span) = (own.trace.0.into(), own.span.into());
        self.0.on_end(SpanData {
            span_context: SpanContext::new(trace, span, TraceFlags::SAMPLED, false, Default::default()),
            parent_span_id: parent.map_or(SpanId::INVALID, SpanId::from),
            parent_span_is_remote: parent.is_some() && kind == SpanKind::Server,
            span_kind: match kind {
                SpanKind::Server => otel::SpanKind::Server,
                SpanKind::Client => otel::SpanKind::Client,
                SpanKind::Internal => otel::SpanKind::Internal,
            },
            name: name.into(),
            start_time: started,
            end_time: SystemTime::now().max(started),
            attributes: attributes.chain(error.map(|code| KeyValue::new("error.type", code.to_string()))).collect(),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: error.map_or(Status::Unset, |code| Status::error(code.summary())),
            instrumentation_scope: InstrumentationScope::builder("greylag").build(),
        });
    }
}
