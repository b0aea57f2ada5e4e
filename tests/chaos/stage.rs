//! The environment of a run: network, databases with TPC-H data, seven nodes that form a mesh by themselves, a
//! restricted edge, and gateways. Dropping it stops everything.

use std::{
    fs::File,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_config::{Limits, NodeConfig, Timing};
use greylag_node::{
    cli::Connection,
    demo::{Databases, Placed, configure_edge, generate, split},
};
use greylag_protocol::{
    state::Resource,
    statement::{AdminCall, SessionOptions},
};
use nix::sched::{CloneFlags, setns};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

use crate::{
    net::{Network, Place},
    node::NodeProcess,
    report::say,
    schedule::{EDGE, NODES, Source},
    servers::Server,
};

/// TPC-H scale factor.
pub const SCALE: f64 = 0.02;
/// Longest wait for the mesh to form, and for declared sources to be served.
const FORMATION_MAX: Duration = Duration::from_secs(30);
const LOOK: Duration = Duration::from_millis(50);
/// Timeout of the harness's own statements.
const ASKING_MAX: Duration = Duration::from_secs(10);
/// Time that a draining node gives its running queries. Shorter than large results take, so that some are interrupted
/// and must resume on another node, and seven restarts do not take most of a run.
const DRAIN_GRACE_MS: u64 = 3_000;
/// Size of the replay buffer. Smaller than large results, so that some attempts fail after their rows were used.
const HOLD_BACK_BYTES: u64 = 64 << 10;
const GATEWAY_PORT: u16 = 50051;
const MESH_PORT: u16 = 7400;

pub struct Stage {
    // Dropped in this order: processes before the network that they use.
    nodes: Vec<Mutex<NodeProcess>>,
    servers: [Mutex<Server>; 2],
    pub network: Network,
    pub token: String,
    /// True while the harness waits for the mesh to recover.
    pub recovering: watch::Sender<bool>,
}

impl Stage {
    /// Sets everything up. The calling process must be in the clients' namespace.
    pub async fn set(network: Network, dir: &Path, binary: &Path) -> anyhow::Result<Self> {
        say("creating the databases");
        let servers = {
            let (postgres, mariadb) = std::thread::scope(|scope| {
                let one = scope.spawn(|| Server::make(Source::Postgres, dir, &network));
                let other = scope.spawn(|| Server::make(Source::Mariadb, dir, &network));
                (one.join(), other.join())
            });
            let gone = |_| anyhow::anyhow!("a thread panicked");
            [Mutex::new(postgres.map_err(gone)??), Mutex::new(mariadb.map_err(gone)??)]
        };
        let databases = Databases { postgres: Some(servers[0].lock().url()), mysql: Some(servers[1].lock().url()) };
        let data = dir.join("data");
        std::fs::create_dir_all(&data)?;
        let mut placed = split(&data, &databases)?;
        for source in placed.iter_mut().filter(|p| p.spec.kind == "mysql") {
            source.spec.options.insert("tls".into(), "disable".into());
        }
        say("generating TPC-H");
        generate(&data, &placed, &databases, SCALE, |_, _| {}).await?;
        let environment = [("DEMO_POSTGRES_URL", databases.postgres), ("DEMO_MYSQL_URL", databases.mysql)];
        let environment: Vec<(String, String)> =
            environment.into_iter().filter_map(|(k, v)| Some((k.to_owned(), v?))).collect();
        let mut nodes = Vec::new();
        for (index, config) in configurations(dir)?.into_iter().enumerate() {
            let mut node = NodeProcess::prepare(config, index, binary, environment.clone())?;
            open_gateway(&network, index)?;
            node.start(&network)?;
            nodes.push(Mutex::new(node));
        }
        say("seven nodes started");
        let mut stage = Self { nodes, servers, network, token: String::new(), recovering: watch::Sender::new(false) };
        let formed = stage.form().await?;
        say(&format!("the mesh formed in {} ms", formed.as_millis()));
        let member = stage.node(0).config().clone();
        let mut config = configure_edge(&stage.failover(0).await?, member, &mut placed, "shop").await?;
        config.listen = (Place::Node(EDGE).address(), MESH_PORT).into();
        let mut edge = NodeProcess::prepare(config, EDGE, binary, Vec::new())?;
        edge.start(&stage.network)?;
        stage.nodes.push(Mutex::new(edge));
        stage.declare(&placed).await?;
        Ok(stage)
    }

    pub fn node(&self, index: usize) -> MutexGuard<'_, NodeProcess> {
        self.nodes[index].lock()
    }

    pub fn server(&self, source: Source) -> MutexGuard<'_, Server> {
        self.servers[usize::from(source == Source::Mariadb)].lock()
    }

    pub fn name(index: usize) -> String {
        format!("node{}", index + 1)
    }

    /// Runs a statement on this node only.
    pub async fn ask(&self, index: usize, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let options = SessionOptions { timeout: Some(ASKING_MAX), ..SessionOptions::default() };
        let requested = async {
            let connection = Connection::with_options(&gateway(index).to_string(), &self.token, options).await?;
            connection.query(sql).await
        };
        Ok(tokio::time::timeout(ASKING_MAX, requested).await.context("no answer in time")??)
    }

    /// Runs a statement on a node until it returns a row.
    pub async fn wait_rows(&self, index: usize, sql: &str, within: Duration) -> anyhow::Result<Vec<RecordBatch>> {
        let started = Instant::now();
        loop {
            let answer = self.ask(index, sql).await;
            if let Ok(rows) = &answer
                && rows.iter().any(|batch| batch.num_rows() > 0)
            {
                return answer;
            }
            if started.elapsed() >= within {
                let why = answer.err().map_or_else(|| "no rows".to_owned(), |error| format!("{error:#}"));
                anyhow::bail!("`{sql}` returned no rows at node{} within {} s: {why}", index + 1, within.as_secs());
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// A connection that can use every gateway, beginning with this one.
    pub async fn failover(&self, first: usize) -> anyhow::Result<Connection> {
        let gateways: Vec<String> = (0..NODES).map(|i| gateway((first + i) % NODES).to_string()).collect();
        let options = SessionOptions { timeout: Some(ASKING_MAX), resumable: true, ..SessionOptions::default() };
        Ok(Connection::with_options(&gateways.join(","), &self.token, options).await?)
    }

    async fn form(&mut self) -> anyhow::Result<Duration> {
        let started = Instant::now();
        while self.token.is_empty() {
            let files =
                (0..NODES).map(|i| self.node(i).config().data_dir.join(greylag_node::admin_token::ADMIN_TOKEN_FILE));
            let tokens: Vec<String> = files.filter_map(|file| std::fs::read_to_string(file).ok()).collect();
            self.token = tokens.first().map(|token| token.trim().to_owned()).unwrap_or_default();
            anyhow::ensure!(started.elapsed() < FORMATION_MAX, "no node became a member");
            tokio::time::sleep(LOOK).await;
        }
        for index in 0..NODES {
            self.wait_rows(index, &everybody(), FORMATION_MAX).await?;
        }
        Ok(started.elapsed())
    }

    /// Declares the sources, and waits until each node knows every table.
    async fn declare(&self, placed: &[Placed]) -> anyhow::Result<()> {
        let connection = self.failover(0).await?;
        for source in placed {
            connection.admin(&AdminCall::put(Resource::Source(source.spec.clone()))).await?;
        }
        let tables: usize = placed.iter().map(|p| p.tables.len()).sum();
        let sql = format!(
            "SELECT 1 FROM (SELECT count(*) AS n FROM system.tables \
             WHERE error IS NULL AND kind <> 'system') t WHERE n = {tables}"
        );
        for index in 0..NODES {
            for sql in [&sql, &placed_roles()] {
                if let Err(error) = self.wait_rows(index, sql, FORMATION_MAX).await {
                    for table in ["sources", "tables", "roles"] {
                        let rows = self.ask(index, &format!("SELECT * FROM system.{table}")).await?;
                        eprintln!("{}", arrow::util::pretty::pretty_format_batches(&rows)?);
                    }
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

/// Returns a row if all nodes are up, and the restricted edge too once it has joined.
pub fn everybody() -> String {
    format!("SELECT count(*) FROM system.nodes HAVING count(*) >= {NODES} AND bool_and(status = 'up')")
}

/// Returns a row if live nodes hold all roles, and every node is a coordinator.
pub fn placed_roles() -> String {
    format!(
        "SELECT 1 FROM (SELECT count(*) AS n FROM system.roles WHERE NOT held OR NOT live) missing, \
         (SELECT count(*) AS n FROM system.roles WHERE role = 'coordinator' AND held) c \
         WHERE missing.n = 0 AND c.n = {NODES}"
    )
}

pub fn gateway(index: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(127, 0, 0, 11 + index as u8), GATEWAY_PORT))
}

fn configurations(dir: &Path) -> anyhow::Result<Vec<NodeConfig>> {
    let address = |index: usize| SocketAddr::from((Place::Node(index).address(), MESH_PORT));
    let secret: String = uuid::Uuid::new_v4().simple().to_string();
    let config = |index: usize| {
        Ok(NodeConfig {
            cache: greylag_config::Cache::off(),
            name: Stage::name(index),
            mesh: "chaos".into(),
            data_dir: dir.join(Stage::name(index)),
            listen: address(index),
            seeds: (0..NODES).map(|i| address(i).to_string()).collect(),
            expect: u32::try_from(NODES)?,
            join_token: Some(format!("gl1.-.formation.{secret}")),
            flight: gateway(index).into(),
            limits: Limits { hold_back_bytes_max: HOLD_BACK_BYTES, ..Limits::default() },
            timing: Timing { drain_grace_ms: DRAIN_GRACE_MS, ..Timing::default() },
            ..NodeConfig::default()
        })
    };
    (0..NODES).map(config).collect()
}

/// Forwards connections from the clients' namespace to a node's gateway. Gateways listen on loopback only, so a thread
/// uses both namespaces: its listening socket was created here, and it opens its connections in the node's namespace.
fn open_gateway(network: &Network, index: usize) -> anyhow::Result<()> {
    let listener = std::net::TcpListener::bind(gateway(index))?;
    listener.set_nonblocking(true)?;
    let namespace = File::open(network.file(Place::Node(index)))?;
    let serve = move || -> anyhow::Result<()> {
        setns(&namespace, CloneFlags::CLONE_NEWNET)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let listener = TcpListener::from_std(listener)?;
            loop {
                let (client, _) = listener.accept().await?;
                tokio::spawn(pass_on(client, gateway(index)));
            }
        })
    };
    std::thread::Builder::new().name(format!("gateway{}", index + 1)).spawn(move || {
        if let Err(error) = serve() {
            say(&format!("connections to the gateway of node{} are no longer forwarded: {error:#}", index + 1));
        }
    })?;
    Ok(())
}

async fn pass_on(mut client: TcpStream, gateway: SocketAddr) {
    // If the gateway refuses the connection, the client's connection is closed too.
    if let Ok(mut served) = TcpStream::connect(gateway).await {
        let _ = (client.set_nodelay(true), served.set_nodelay(true));
        let _ = tokio::io::copy_bidirectional(&mut client, &mut served).await;
    }
}
