//! The way to a database, which a test can cut or slow down.

use std::{sync::Arc, time::Duration};

use anyhow::Context;
use greylag_node::demo::free_port;
use parking_lot::Mutex;
use tokio::{
    net::{TcpListener, TcpStream},
    task::{JoinHandle, JoinSet},
};

pub struct Proxy {
    pub port: u16,
    pub server: String,
    delay: Arc<Mutex<Duration>>,
    task: Option<JoinHandle<()>>,
}

impl Proxy {
    pub async fn start(url: &str) -> anyhow::Result<Self> {
        let server = url.rsplit(['@', '/']).nth(1).context("the URL names no server")?.to_owned();
        let mut proxy = Self { port: free_port()?, server, delay: Arc::default(), task: None };
        proxy.reopen().await?;
        Ok(proxy)
    }

    /// Closes all connections, and accepts new ones.
    pub async fn reopen(&mut self) -> anyhow::Result<()> {
        self.close().await;
        let listener = TcpListener::bind(("127.0.0.1", self.port)).await?;
        let (server, delay) = (self.server.clone(), self.delay.clone());
        self.task = Some(tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut client, _)) = listener.accept().await {
                let (server, delay) = (server.clone(), *delay.lock());
                connections.spawn(async move {
                    tokio::time::sleep(delay).await;
                    tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(&server).await?).await
                });
            }
        }));
        Ok(())
    }

    pub fn delay_new_connections(&self, delay: Duration) {
        *self.delay.lock() = delay;
    }

    pub async fn close(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            task.await.unwrap_err();
        }
    }
}
