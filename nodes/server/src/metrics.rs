//! Prometheus metrics: the process's recorder, and the HTTP endpoint that needs no credential. Nothing is recorded unless
//! the configuration opens that endpoint or the HTTP gateway.
//!
//! INVARIANT: there is one recorder for each process, installed before its first node records anything.

use std::{net::SocketAddr, sync::Arc, sync::OnceLock, time::Duration};

use greylag_actors::{Node, metrics, problems::Gauges};
use greylag_gateways::metrics::{Render, serve};
use greylag_protocol::{MeshError, Result};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::process::read_gauges;

/// Interval for moving new samples into their buckets, so that they use no memory if nobody reads the endpoint.
const UPKEEP: Duration = Duration::from_secs(5);

/// Starts recording. Renders the metrics of this process, and the bounds and problems of this node.
pub fn record(node: Arc<Node>, release: &str, closing: &CancellationToken) -> Result<Render> {
    let recorder = recorder()?;
    let upkeep = recorder.clone();
    tokio::spawn(closing.clone().run_until_cancelled_owned(async move {
        loop {
            tokio::time::sleep(UPKEEP).await;
            upkeep.run_upkeep();
        }
    }));
    metrics::report_release(release);
    let gauges = Arc::new(Gauges::new(node.ctx().clone()));
    let surveying = gauges.clone();
    tokio::spawn(closing.clone().run_until_cancelled_owned(async move { surveying.keep_surveying().await }));
    Ok(Arc::new(move || {
        gauges.report();
        metrics::report_process(read_gauges());
        let ctx = node.ctx();
        metrics::bounds(&ctx.bounds.rows(ctx.node));
        metrics::report_pools(&ctx.measure_pools());
        metrics::report_promises(&ctx.mesh.state(), ctx.environment.clock.unix_ms());
        metrics::report_followers(&ctx.mesh.state(), ctx.environment.clock.unix_ms());
        recorder.render()
    }))
}

/// A metrics endpoint that is bound to its address but not yet open.
pub struct MetricsEndpoint {
    listener: TcpListener,
}

impl MetricsEndpoint {
    /// Binds the address and starts recording.
    pub async fn take(address: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address).await.map_err(|error| {
            let message = format!("cannot listen on `metrics` = `{address}`: {error}");
            MeshError::invalid_config(message)
        })?;
        recorder()?;
        Ok(Self { listener })
    }

    /// Serves the metrics until cancelled.
    pub fn open(self, render: Render, closing: CancellationToken) -> JoinHandle<()> {
        tokio::spawn(serve(self.listener, render, closing))
    }
}

/// The recorder of this process, installed by the first call.
fn recorder() -> Result<PrometheusHandle> {
    static RECORDER: OnceLock<Option<PrometheusHandle>> = OnceLock::new();
    let made = RECORDER.get_or_init(|| {
        let seconds = Matcher::Suffix("_seconds".to_owned());
        let builder = PrometheusBuilder::new().set_buckets_for_metric(seconds, &metrics::SECONDS_BUCKETS).ok()?;
        let recorder = builder.build_recorder();
        let handle = recorder.handle();
        ::metrics::set_global_recorder(recorder).ok()?;
        metrics::describe();
        Some(handle)
    });
    made.clone().ok_or_else(|| MeshError::internal("this process already has another metrics recorder"))
}
