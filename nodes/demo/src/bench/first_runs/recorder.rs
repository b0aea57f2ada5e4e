//! A proxy in front of an object store without TLS, which notes the Parquet files that are requested through it.

use std::{collections::BTreeSet, io};

use anyhow::Context;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

type Files = watch::Sender<BTreeSet<String>>;

pub(super) struct Recorder {
    pub(super) endpoint: String,
    files: Files,
    _accepting: JoinSet<()>,
}

impl Recorder {
    pub(super) async fn start(store: &str) -> anyhow::Result<Self> {
        let store = store.strip_prefix("http://").context("requests can be counted only without TLS")?.to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("http://{}", listener.local_addr()?);
        let files = Files::default();
        let noted = files.clone();
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, store.clone(), noted.clone()));
            }
        });
        Ok(Self { endpoint, files, _accepting: accepting })
    }

    pub(super) fn count_files(&self) -> usize {
        self.files.borrow().len()
    }
}

/// The requests of a reader have no bodies, so they are only lines.
async fn forward(mut client: TcpStream, store: String, files: Files) -> io::Result<()> {
    let mut store = TcpStream::connect(store).await?;
    let (requests, mut to_client) = client.split();
    let (mut replies, mut to_store) = store.split();
    let mut lines = BufReader::new(requests).lines();
    let sending = async {
        while let Some(line) = lines.next_line().await? {
            if let Some(path) = line.split(' ').nth(1).filter(|path| path.ends_with(".parquet")) {
                files.send_if_modified(|files| files.insert(path.to_owned()));
            }
            to_store.write_all(format!("{line}\r\n").as_bytes()).await?;
        }
        Ok(())
    };
    tokio::select! {
        sent = sending => sent,
        copied = copy(&mut replies, &mut to_client) => copied.map(drop),
    }
}
