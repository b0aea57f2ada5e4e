//! Runs the conformance suite against a server of pages. `tests/lakes/test_rest.py` has the kinds of paging and faults.

#![allow(clippy::unwrap_used)]

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema},
};
use async_trait::async_trait;
use greylag_config::{Egress, Sources};
use greylag_connectors_conformance::{Fixture, Loss, Subject, conformance, declare_source, writers::write_object};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::edge::Connector;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::RestConnector;

const PAGE_ROWS: usize = 2_000;
const TYPES: &str = "@.id=bigint, @.flag=boolean, @.whole=bigint, @.real=double, @.amount=decimal(15,2), @.day=date, \
    @.moment=timestamp, @.words=text, @.bytes=binary";

/// By path. A request for another path is never answered.
type Pages = Arc<Mutex<BTreeMap<String, String>>>;

struct Server {
    pages: Pages,
    options: Mutex<BTreeMap<String, String>>,
    accepting: tokio::task::JoinHandle<()>,
    opened: Mutex<Option<Arc<RestConnector>>>,
}

async fn start_server() -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let pages = Pages::default();
    let types = ["everything", "empty", "silent"].map(|table| TYPES.replace('@', table)).join(", ");
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let own = [("endpoint", &*endpoint), ("types", &types), ("rows", "$.data"), ("next", "$.next")];
    let tables = [("silent.path", "silent"), ("silent.sample_pages", "0"), ("bad.path", "bad/0")];
    pages.lock().insert("/bad/0".into(), r#"{"data": [{"n": 1}], "next": 1}"#.into());
    pages.lock().insert("/bad/1".into(), r#"{"data": [{"n": 4242.5}]}"#.into());
    let served = pages.clone();
    let mut clients = JoinSet::new();
    let accepting = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            clients.spawn(serve_client(client, served.clone()));
        }
    });
    let options = Mutex::new(declare_source("rest", &[&own[..], &tables].concat()).options);
    Server { pages, options, accepting, opened: Mutex::default() }
}

async fn serve_client(client: TcpStream, pages: Pages) -> std::io::Result<()> {
    let mut lines = BufReader::new(client).lines();
    while let Some(line) = lines.next_line().await? {
        let page = line.strip_prefix("GET ").and_then(|rest| pages.lock().get(rest.split(' ').next()?).cloned());
        if let Some(page) = page {
            let reply = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{page}", page.len());
            lines.get_mut().write_all(reply.as_bytes()).await?;
        }
    }
    Ok(())
}

conformance!(start_server);

#[async_trait]
#[outline_futures]
impl Subject for Server {
    fn kind(&self) -> &'static str {
        "rest"
    }

    async fn load(&self, fixture: Fixture) {
        let rows = fixture.batches().flat_map(|batch| (0..batch.num_rows()).map(move |row| write_object(&batch, row)));
        let name = fixture.name();
        let rows = rows.collect::<Vec<_>>();
        for (at, page) in rows.chunks(PAGE_ROWS).chain([&rows[..0]]).enumerate() {
            let next = if page.is_empty() { String::new() } else { (at + 1).to_string() };
            self.pages
                .lock()
                .insert(format!("/{name}/{at}"), format!(r#"{{"data":[{}],"next":"{next}"}}"#, page.join(",")));
        }
        self.options.lock().insert(format!("{name}.path"), format!("{name}/0"));
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let spec = declare_source("rest", &[]);
        let options = self.options.lock().clone();
        let memory = NodeMemory::new(1 << 30, 1 << 30);
        let egress = Egress { allow: vec!["127.0.0.1".into()], ..Egress::default() };
        let connector =
            Arc::new(RestConnector::open(&spec, options, memory, Sources::default(), &egress).await.unwrap());
        connector.schema().await.unwrap();
        self.opened.lock().insert(connector).clone()
    }

    fn delivered(&self, batch: RecordBatch) -> RecordBatch {
        let fields: Vec<_> =
            batch.schema().fields().iter().map(|field| Field::clone(field).with_nullable(true)).collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), batch.columns().to_vec()).unwrap()
    }

    fn has_keys(&self) -> bool {
        false
    }

    fn misfits(&self) -> Vec<(String, Field)> {
        vec![("SELECT n FROM main.bad".into(), Field::new("n", DataType::Int64, true))]
    }

    fn endless(&self) -> String {
        "SELECT count(*) AS n FROM main.silent".into()
    }

    async fn running(&self) -> usize {
        self.opened.lock().as_ref().map_or(0, |connector| connector.tables.sessions.running.load(Ordering::SeqCst))
    }

    async fn lose(&self) -> Loss {
        self.accepting.abort();
        Loss::Running
    }
}
