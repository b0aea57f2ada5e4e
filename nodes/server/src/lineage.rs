//! Posts the node's events of OpenLineage to a server, one at a time and in order. Events for which the queue has no
//! room are dropped, so a server that is slow or gone delays no statement.

use std::{sync::Arc, time::Duration};

use greylag_actors::{lineage::LineageExporter, ports::edge::Secrets};
use greylag_config::NodeConfig;
use greylag_egress::{Route, Server};
use greylag_gateways::outbound::Endpoint;
use greylag_protocol::{Backoff, MeshError, Result};
use opentelemetry_http::{Bytes, Request};
use tokio::{sync::mpsc, time::sleep};

/// Events that wait to be sent.
const QUEUE_MAX: usize = 1_024;
const ATTEMPTS_MAX: u32 = 5;
const RETRY: Backoff = Backoff { min: Duration::from_millis(500), max: Duration::from_secs(8) };
const POST_MAX: Duration = Duration::from_secs(10);

/// A server whose configuration has been checked.
pub struct LineageServer {
    endpoint: Endpoint,
    /// It has the headers of each event.
    request: Request<()>,
}

struct Queue(mpsc::Sender<String>);

impl LineageServer {
    /// Returns `None` if the configuration names none. Fails with GL6001, which names the key.
    pub fn find(config: &NodeConfig, secrets: &dyn Secrets) -> Result<Option<Self>> {
        let settings = &config.lineage;
        let Some(url) = &settings.url else { return Ok(None) };
        let route = Route::new(&config.egress, Server::Configured);
        let endpoint = Endpoint::on_route(&route, "lineage", [url, ""], settings.ca.as_deref(), settings.allow_http)?;
        let refuse = |why: &str| MeshError::invalid_config(format!("`lineage.key`: {why}"));
        let mut request = Request::builder().header("content-type", "application/json");
        if let Some(reference) = &settings.key {
            let key = secrets.resolve(reference).map_err(|error| refuse(&error.message))?;
            request = request.header("authorization", format!("Bearer {}", key.trim()));
        }
        Ok(Some(Self { endpoint, request: request.body(()).map_err(|_| refuse("it is not plain text"))? }))
    }

    /// The task that sends the events ends when the exporter has been dropped and its queue is empty.
    pub fn start(self) -> Arc<dyn LineageExporter> {
        let (sender, mut receiver) = mpsc::channel::<String>(QUEUE_MAX);
        tokio::spawn(async move {
            while let Some(event) = receiver.recv().await {
                if let Err(why) = self.post_event(event.into()).await {
                    tracing::warn!(why, "the server for lineage has not taken an event");
                }
            }
        });
        Arc::new(Queue(sender))
    }

    async fn post_event(&self, event: Bytes) -> Result<(), String> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let reply = self.endpoint.post(self.request.headers().clone(), event.clone(), POST_MAX).await;
            let (why, may_pass) = match reply.map(|reply| reply.status()) {
                Ok(status) if status.is_success() => return Ok(()),
                Ok(status) => (status.to_string(), status.is_server_error() || status.as_u16() == 429),
                Err(why) => (why, true),
            };
            if !may_pass || attempts == ATTEMPTS_MAX {
                return Err(why);
            }
            sleep(RETRY.delay(attempts)).await;
        }
    }
}

impl LineageExporter for Queue {
    fn export(&self, event: String) {
        if self.0.try_send(event).is_err() {
            tracing::debug!("an event of lineage was dropped, because too many wait");
        }
    }
}
