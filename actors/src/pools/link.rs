//! Connects this node's claims with the keeper, and again whenever the keeper or the stream to it is lost.
//!
//! A node that cannot reach the keeper uses its own after a while, so a partition stops no statement for long. Each side
//! of the partition then has the whole limits.

use std::{sync::Arc, time::Duration};

use greylag_cluster::{
    Mesh,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    NodeId, Result,
    frame::{FrameKind, StreamTag},
    state::ControlState,
};
use tokio::time::{sleep, timeout};

use super::{
    claims::Claims,
    keeper::{Keeper, choose_keeper},
};

/// Statements ask a new keeper only after this time, in which the other nodes tell it what they run.
const SETTLING: Duration = Duration::from_millis(500);
/// The pause between attempts to reach the keeper. It is shorter than [`SETTLING`].
const RETRY: Duration = Duration::from_millis(100);
/// A node counts for itself once it has not reached the keeper for so long. The mesh notices a lost node sooner.
const ALONE_AFTER: Duration = Duration::from_secs(5);

/// Runs until the mesh closes.
pub async fn follow_keepers(mesh: &Mesh, own: &Arc<Keeper>, claims: &Claims) {
    let choose = |state: &ControlState| choose_keeper(state).unwrap_or(mesh.node());
    let mut states = mesh.watch();
    loop {
        let keeper = choose(&states.borrow_and_update());
        let replaced = async { states.wait_for(|state| choose(state) != keeper).await.is_ok() };
        tokio::select! {
            biased;
            is_open = replaced => if !is_open { return },
            () = follow_keeper(mesh, keeper, own, claims) => {}
        }
    }
}

/// Keeps the claims connected with one keeper. The function never returns.
async fn follow_keeper(mesh: &Mesh, keeper: NodeId, own: &Arc<Keeper>, claims: &Claims) {
    if keeper == mesh.node() {
        return use_own_keeper(mesh.node(), own, claims).await;
    }
    loop {
        let alone = async {
            sleep(ALONE_AFTER).await;
            use_own_keeper(mesh.node(), own, claims).await;
        };
        let (writer, reader) = tokio::select! {
            biased;
            stream = reach_keeper(mesh, keeper) => stream,
            () = alone => continue,
        };
        tokio::select! {
            biased;
            _ = use_stream(writer, reader, claims) => {}
            _ = mesh.await_link_loss(keeper) => {}
        }
        sleep(RETRY).await;
    }
}

/// Tries until the keeper has greeted this node.
async fn reach_keeper(mesh: &Mesh, keeper: NodeId) -> (FrameWriter, FrameReader) {
    loop {
        let opening = async {
            let (send, recv) = mesh.open(keeper, StreamTag::Pool).await?;
            let mut reader = FrameReader::new(recv);
            reader.recv::<()>(FrameKind::Control).await.map(|()| (FrameWriter::new(send), reader))
        };
        if let Ok(Ok(stream)) = timeout(ALONE_AFTER, opening).await {
            return stream;
        }
        sleep(RETRY).await;
    }
}

/// Returns when the stream fails.
async fn use_stream(mut writer: FrameWriter, mut reader: FrameReader, claims: &Claims) -> Result<()> {
    let mut notices = claims.connect();
    let writing = async {
        while let Some(notice) = notices.recv().await {
            writer.send(FrameKind::Control, &notice).await?;
        }
        Ok(())
    };
    let reading = async {
        loop {
            claims.accept(reader.recv(FrameKind::Control).await?);
        }
    };
    tokio::select! {
        biased;
        read = reading => read,
        written = writing => written,
        () = settle(claims) => Ok(()),
    }
}

/// Has this node's own keeper decide on its claims. The function never returns.
async fn use_own_keeper(node: NodeId, keeper: &Arc<Keeper>, claims: &Claims) {
    let (connection, mut answers) = keeper.connect(node);
    let mut notices = claims.connect();
    let passing = async {
        loop {
            tokio::select! {
                biased;
                Some(answer) = answers.recv() => claims.accept(answer),
                Some(notice) = notices.recv() => connection.tell(notice).await,
            }
        }
    };
    tokio::join!(passing, settle(claims));
}

/// Lets statements ask the new keeper once it knows what runs. Never returns.
async fn settle(claims: &Claims) {
    sleep(SETTLING).await;
    claims.begin_asking();
    std::future::pending().await
}
