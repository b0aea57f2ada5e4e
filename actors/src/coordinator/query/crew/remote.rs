//! The stream to the worker of another node: orders go there, and reports come back.

use std::{sync::Arc, time::Duration};

use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_governance::quota::Usage;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::{FrameKind, StreamTag},
};
use parking_lot::Mutex;
use tokio::{
    sync::{SetOnce, mpsc},
    time::timeout,
};

use super::ledger::{Ledger, News};
use crate::{
    coordinator::edges::is_restricted,
    exchange::{Content, Figures, Report, lose_worker, node_lost},
    ports::coordinator::{Loss, Reading, RunBrief},
};

/// A worker that has not agreed by then is left out.
const ENLIST_MAX: Duration = Duration::from_secs(2);

/// A worker that sends no report for so long counts as lost, although its link is up. It reports ten times a second.
const SILENCE_MAX: Duration = Duration::from_secs(20);

pub struct Remote {
    node: NodeId,
    ledger: Arc<Ledger>,
    orders: Mutex<Orders>,
    /// Whether the worker has an object store for the output of stages.
    pub has_store: bool,
    /// Whether its join token lets it only compute.
    pub is_restricted: bool,
    /// Set when its stream has ended, for whatever reason.
    pub figures: SetOnce<Figures>,
}

enum Orders {
    /// The plan limits their number.
    Open {
        queue: mpsc::UnboundedSender<Vec<u8>>,
        /// Whether the worker has tasks that stream their rows, without which the run cannot go on.
        is_indispensable: bool,
    },
    Dismissed,
    Lost(MeshError),
}

impl Remote {
    /// Asks a worker to take part in a run of these nodes.
    pub async fn begin_run(
        ledger: &Arc<Ledger>,
        node: NodeId,
        brief: &RunBrief,
        nodes: &[NodeId],
    ) -> Result<Arc<Self>> {
        let ctx = ledger.ctx();
        let is_restricted = is_restricted(ctx, node);
        let content = match is_restricted {
            true => Content::BeginComputing { time_left: brief.time_left, nodes: nodes.to_vec() },
            false => Content::Begin { brief: Box::new(brief.clone()), nodes: nodes.to_vec() },
        };
        let asking = async {
            let order = ledger.sign_order(node, content, &[])?;
            let (send, recv) = ctx.mesh.open(node, StreamTag::Stage).await?;
            let mut writer = FrameWriter::new(send);
            let mut reader = FrameReader::new(recv);
            writer.write_frame(FrameKind::Request, order.into()).await?;
            reader.recv::<Report>(FrameKind::Reply).await.map(|agreement| (agreement, writer, reader))
        };
        let late = |_| MeshError::new(ErrorCode::PeerUnreachable, "it did not answer in time");
        let (agreement, writer, reader) = timeout(ENLIST_MAX, asking).await.map_err(late)??;
        let (queue, orders) = mpsc::unbounded_channel();
        let remote = Arc::new(Self {
            node,
            ledger: ledger.clone(),
            orders: Mutex::new(Orders::Open { queue, is_indispensable: false }),
            has_store: agreement.has_store,
            is_restricted,
            figures: SetOnce::new(),
        });
        let talking = ledger.ended.clone().run_until_cancelled_owned(remote.clone().talk(orders, writer, reader));
        drop(ctx.environment.queries.spawn(Box::pin(async { talking.await.unwrap_or(()) })));
        Ok(remote)
    }

    /// GL4019 if the worker is lost.
    pub fn send_order(&self, content: Content, plan: &[u8]) -> Result<()> {
        let streams_rows = matches!(content, Content::Task(_));
        let order = self.ledger.sign_order(self.node, content, plan)?;
        match &mut *self.orders.lock() {
            Orders::Open { queue, is_indispensable } => {
                *is_indispensable |= streams_rows;
                // If its stream is just ending, the loss of the worker follows.
                let _ = queue.send(order);
                Ok(())
            }
            Orders::Dismissed => Err(MeshError::new(ErrorCode::Cancelled, "the run has ended")),
            Orders::Lost(error) => Err(error.clone()),
        }
    }

    /// Ends the orders, so that the worker sends its last report.
    pub fn dismiss(&self) {
        *self.orders.lock() = Orders::Dismissed;
    }

    async fn talk(
        self: Arc<Self>,
        mut orders: mpsc::UnboundedReceiver<Vec<u8>>,
        mut writer: FrameWriter,
        reader: FrameReader,
    ) {
        // If writing fails, reading tells why.
        let writing = async {
            while let Some(order) = orders.recv().await {
                let _ = writer.write_frame(FrameKind::Request, order.into()).await;
            }
            let _ = writer.finish();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            biased;
            figures = self.read_reports(reader) => figures,
            lost = node_lost(self.ledger.ctx(), self.node) => Err(lost),
            never = writing => never,
        };
        if let Err(error) = &outcome {
            self.report_loss(lose_worker(self.node, error));
        }
        let _ = self.figures.set(outcome.unwrap_or_default());
    }

    async fn read_reports(&self, mut reader: FrameReader) -> Result<Figures> {
        let silent = |_| MeshError::new(ErrorCode::Deadline, "it has stopped reporting");
        let mut used = Usage::default();
        loop {
            let mut report: Report = timeout(SILENCE_MAX, reader.recv(FrameKind::Reply)).await.map_err(silent)??;
            if self.is_restricted {
                discard_reading(&mut report);
            }
            let figures = report.figures.take();
            self.ledger.count_report(self.node, report, &mut used);
            if let Some(figures) = figures {
                return Ok(figures);
            }
        }
    }

    fn report_loss(&self, cause: MeshError) {
        let before = std::mem::replace(&mut *self.orders.lock(), Orders::Lost(cause.clone()));
        if matches!(before, Orders::Open { is_indispensable: true, .. }) {
            self.ledger.run.note_loss(Loss::Rows { cause: cause.clone(), edge: Some(self.node) });
        }
        self.ledger.announce(&News::WorkerLost { node: self.node, cause });
    }
}

/// Keeps a restricted worker from reporting on sub-queries: it has none, and such reports end up in the audit log.
fn discard_reading(report: &mut Report) {
    let usage = Usage { cpu_ms: report.reading.usage.cpu_ms, ..Usage::default() };
    report.reading = Reading { usage, ..Reading::default() };
    report.loss = None;
    if let Some(figures) = &mut report.figures {
        figures.attempts.clear();
    }
}
