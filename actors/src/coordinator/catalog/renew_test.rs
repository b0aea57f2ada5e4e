//! Tests the wait for a new schema, with the test in the place of the catalog actor.

#![allow(clippy::unwrap_used)]

use std::pin::pin;

use futures::FutureExt;
use tokio::sync::mpsc;

use super::*;
use crate::{
    fixture::{config, free_ports, mesh, parts},
    node::{PeersKind, context},
};

struct Forwarder;

impl Actor for Forwarder {
    type Msg = CatalogMessage;
    type State = mpsc::Sender<CatalogMessage>;
    type Arguments = Self::State;

    async fn pre_start(&self, _: ActorRef<Self::Msg>, test: Self::State) -> Result<Self::State, ActorProcessingErr> {
        Ok(test)
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        test: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        Ok(test.send(message).await?)
    }
}

#[tokio::test]
async fn the_read_of_another_source_does_not_end_the_wait() {
    let dir = tempfile::tempdir().unwrap();
    let ctx = context(&parts(mesh(config(dir.path(), &free_ports(1), 0)).await, PeersKind::Stream));
    let (sender, mut requests) = mpsc::channel(1);
    let (actor, _) = Actor::spawn(None, Forwarder, sender).await.unwrap();
    let (publisher, views) = watch::channel(Arc::default());
    let catalog = CatalogHandle {
        ctx,
        actor,
        views,
        doubted: Arc::default(),
        expansions: Arc::default(),
        overlay: Arc::default(),
    };
    let publish = |refreshes, reading: &[&str]| {
        let reading = reading.iter().map(|name| SourceName::new(*name).unwrap()).collect();
        publisher.send_replace(Arc::new(CatalogView { refreshes, reading, ..CatalogView::default() }));
    };
    tokio::time::pause();

    let mut renewal = pin!(catalog.renew(SourceName::new("wanted").unwrap()));
    let mut has_ended = || renewal.as_mut().now_or_never().is_some();
    assert!(!has_ended());
    publish(1, &["other"]);
    assert!(!has_ended());

    let request = requests.recv().await.unwrap();
    publish(2, &["other", "wanted"]);
    drop(request);
    assert!(!has_ended());
    publish(2, &["other"]);
    assert!(has_ended());
}
