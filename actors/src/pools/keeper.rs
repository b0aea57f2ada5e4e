//! The keeper of a node: decides for whichever nodes connect to it. They choose the keeper, so it refuses none of them
//! for thinking that another one is right.
//!
//! A stream carries [`Notice`]s to the keeper. The keeper first sends an empty frame, and then an [`Answer`] whenever the
//! standing of a statement changes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_cluster::{
    Incoming, Mesh,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    NodeId, Result,
    frame::FrameKind,
    state::{ControlState, Pools, Role},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    core::{Claim, Key, Ledger, Verdict},
    presence::Presence,
};

/// The pause between two looks at whether all coordinators have reported to a new keeper.
const REPORTS_PAUSE: Duration = Duration::from_millis(50);

/// Returns the node whose keeper counts for all, if any coordinator is up.
pub fn choose_keeper(state: &ControlState) -> Option<NodeId> {
    state.live_holders(&Role::Coordinator).first().copied()
}

/// What a node tells the keeper.
#[derive(Debug, Serialize, Deserialize)]
pub enum Notice {
    /// A statement asks for a place.
    Enter { ticket: u64, claim: Claim },
    /// A statement has got its place on an earlier connection.
    Resume { ticket: u64, pool: String },
    /// A statement has ended, or has stopped waiting.
    Leave { ticket: u64 },
    /// The statements of each pool have used this much processor time since the last such notice.
    Charge(BTreeMap<String, Duration>),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    pub ticket: u64,
    pub verdict: Verdict,
}

pub struct Keeper {
    mesh: Mesh,
    origin: Instant,
    books: Mutex<Books>,
}

#[derive(Default)]
struct Books {
    ledger: Ledger,
    /// A statement gets at most two answers, so the statements of a node limit the length of its channel.
    links: BTreeMap<u64, mpsc::UnboundedSender<Answer>>,
    presence: Presence,
    opened: u64,
}

/// The statements of one node count until its connection is dropped. Those that run count a little longer.
pub struct Connection {
    keeper: Arc<Keeper>,
    link: u64,
}

impl Keeper {
    pub fn new(mesh: Mesh) -> Self {
        Self { mesh, origin: Instant::now(), books: Mutex::default() }
    }

    pub fn connect(self: &Arc<Self>, node: NodeId) -> (Connection, mpsc::UnboundedReceiver<Answer>) {
        let (sender, answers) = mpsc::unbounded_channel();
        let mut books = self.books.lock();
        books.opened += 1;
        let link = books.opened;
        books.links.insert(link, sender);
        books.presence.add(self.origin.elapsed(), link, node);
        (Connection { keeper: self.clone(), link }, answers)
    }

    /// Admits the statements for which time, a changed pool or a lost coordinator has made room.
    pub fn tick(&self) {
        let live = self.mesh.state().live_holders(&Role::Coordinator);
        let expired = self.books.lock().presence.take_expired(self.origin.elapsed(), &live);
        self.decide(|ledger, pools, _| {
            expired.into_iter().for_each(|link| ledger.drop_link(link));
            ledger.forget_dropped(pools);
            Vec::new()
        });
    }

    pub fn measure_recent_cpu(&self, pools: &Pools, name: &str) -> Duration {
        self.books.lock().ledger.measure_cpu(pools, self.origin.elapsed(), name)
    }

    /// Returns whether this keeper has just begun to count for all, and does not know all that runs yet.
    fn awaits_reports(&self) -> bool {
        let state = self.mesh.state();
        let live = state.live_holders(&Role::Coordinator);
        choose_keeper(&state) == Some(self.mesh.node())
            && self.books.lock().presence.awaits_reports(self.origin.elapsed(), &live)
    }

    /// Changes the ledger, and sends the verdicts that follow.
    fn decide(&self, change: impl FnOnce(&mut Ledger, &Pools, Duration) -> Vec<(Key, Verdict)>) {
        let state = self.mesh.state();
        let mut books = self.books.lock();
        let now = self.origin.elapsed();
        let mut verdicts = change(&mut books.ledger, &state.pools, now);
        verdicts.extend(books.ledger.admit(&state.pools, now));
        for (Key { link, ticket }, verdict) in verdicts {
            if let Some(answers) = books.links.get(&link) {
                // If the connection is just ending, its statements are forgotten next.
                let _ = answers.send(Answer { ticket, verdict });
            }
        }
    }

    /// Runs until the node stops. Each peer has at most `limits.peer_streams_max` streams.
    pub async fn accept_streams(self: &Arc<Self>, streams: &mut mpsc::Receiver<Incoming>) {
        let mut serving = JoinSet::new();
        while let Some(incoming) = streams.recv().await {
            while serving.try_join_next().is_some() {}
            serving.spawn(self.clone().serve_stream(incoming));
        }
        std::future::pending().await
    }

    async fn serve_stream(self: Arc<Self>, Incoming { peer, send, recv }: Incoming) -> Result<()> {
        let mut writer = FrameWriter::new(send);
        let mut reader = FrameReader::new(recv);
        let (connection, mut answers) = self.connect(peer);
        let reading = async {
            loop {
                connection.tell(reader.recv(FrameKind::Control).await?).await;
            }
        };
        let writing = async {
            writer.send(FrameKind::Control, &()).await?;
            while let Some(answer) = answers.recv().await {
                writer.send(FrameKind::Control, &answer).await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            read = reading => read,
            written = writing => written,
            lost = self.mesh.await_link_loss(peer) => Err(lost),
        }
    }
}

impl Connection {
    pub async fn tell(&self, notice: Notice) {
        while matches!(notice, Notice::Enter { .. }) && self.keeper.awaits_reports() {
            sleep(REPORTS_PAUSE).await;
        }
        let key = |ticket| Key { link: self.link, ticket };
        self.keeper.decide(|ledger, pools, now| {
            match notice {
                Notice::Enter { ticket, claim } => return ledger.enter(pools, now, key(ticket), claim),
                Notice::Resume { ticket, pool } => ledger.resume(key(ticket), pool),
                Notice::Leave { ticket } => ledger.leave(key(ticket)),
                Notice::Charge(used) => used.iter().for_each(|(pool, time)| ledger.charge(pools, now, pool, *time)),
            }
            Vec::new()
        });
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut books = self.keeper.books.lock();
        books.links.remove(&self.link);
        books.ledger.drop_waiting(self.link);
        books.presence.note_broken(self.keeper.origin.elapsed(), self.link);
    }
}
