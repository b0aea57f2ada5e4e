//! The environment of a run: network, databases with TPC-H data, seven nodes that form a mesh by themselves, a
//! restricted edge, and gateways. Dropping it stops everything.

use std::{
    fs::File,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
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
    statement::{AdminCall, AdminReply, SessionOptions},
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

/// Which nodes and databases a run begins with.
#[derive(Debug, Clone, Copy)]
pub struct Cast {
    /// So many nodes found the mesh. The others wait for [`Stage::join`].
    pub founders: usize,
    /// The label `zone` of each node.
    pub zones: Option<[&'static str; NODES]>,
    /// Without databases, files and SQLite have all tables.
    pub has_databases: bool,
}

impl Cast {
    pub const WHOLE: Self = Self { founders: NODES, zones: None, has_databases: true };
}

pub struct Stage {
    // Dropped in this order: processes before the network that they use.
    nodes: Vec<Mutex<NodeProcess>>,
    servers: Vec<Mutex<Server>>,
    founders: usize,
    pub network: Network,
    pub token: String,
    /// True while the harness waits for the mesh to recover.
    pub recovering: watch::Sender<bool>,
}

impl Stage {
    /// Sets everything up. The calling process must be in the clients' namespace.
    pub async fn set(network: Network, dir: &Path, binary: &Path, cast: Cast) -> anyhow::Result<Self> {
        let servers = if cast.has_databases { start_servers(&network, dir)? } else { Vec::new() };
        let find_url = |index: usize| servers.get(index).map(|server| server.lock().url());
        let databases = Databases { postgres: find_url(0), mysql: find_url(1) };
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
        for (index, config) in configurations(dir, cast)?.into_iter().enumerate() {
            let mut node = NodeProcess::prepare(config, index, binary, environment.clone())?;
            open_gateway(&network, index)?;
            if index < cast.founders {
                node.start(&network)?;
            }
            nodes.push(Mutex::new(node));
        }
        let founders = cast.founders;
        say(&format!("{founders} nodes started"));
        let mut stage =
            Self { nodes, servers, founders, network, token: String::new(), recovering: watch::Sender::new(false) };
        let formed = stage.form().await?;
        say(&format!("the mesh formed in {} ms", formed.as_millis()));
        let member = stage.node(0).config().clone();
        let mut config = configure_edge(&stage.failover(0).await?, member, &mut placed, "shop").await?;
        config.labels.clear();
        config.listen = (Place::Node(EDGE).address(), MESH_PORT).into();
        let mut edge = NodeProcess::prepare(config, EDGE, binary, Vec::new())?;
        edge.start(&stage.network)?;
        stage.nodes.push(Mutex::new(edge));
        stage.declare(&placed).await?;
        Ok(stage)
    }

    /// Starts a node that is no founder, and waits until it answers.
    pub async fn join(&self, index: usize) -> anyhow::Result<()> {
        let call = AdminCall::CreateJoinToken { uses: 1, ttl_secs: FORMATION_MAX.as_secs(), allowed: None };
        let reply = self.failover(0).await?.admin(&call).await?;
        let AdminReply::Token { token } = reply else { anyhow::bail!("unexpected reply: {reply:?}") };
        std::fs::write(name_token_file(&self.node(index).config().data_dir), token)?;
        self.node(index).start(&self.network)?;
        self.wait_rows(index, "SELECT 1", FORMATION_MAX).await.map(drop)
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
        for index in 0..self.founders {
            self.wait_rows(index, &everybody(self.founders), FORMATION_MAX).await?;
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
        for index in 0..self.founders {
            for sql in [&sql, &placed_roles(self.founders)] {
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

fn start_servers(network: &Network, dir: &Path) -> anyhow::Result<Vec<Mutex<Server>>> {
    say("creating the databases");
    let made = std::thread::scope(|scope| {
        let threads = [Source::Postgres, Source::Mariadb].map(|of| scope.spawn(move || Server::make(of, dir, network)));
        threads.map(|thread| thread.join())
    });
    let gone = |_| anyhow::anyhow!("a thread panicked");
    made.into_iter().map(|server| Ok(Mutex::new(server.map_err(gone)??))).collect()
}

/// Returns a row if so many nodes are up, and the restricted edge too once it has joined.
pub fn everybody(nodes: usize) -> String {
    format!("SELECT count(*) FROM system.nodes HAVING count(*) >= {nodes} AND bool_and(status = 'up')")
}

/// Returns a row if live nodes hold all roles, and every node is a coordinator.
pub fn placed_roles(nodes: usize) -> String {
    format!(
        "SELECT 1 FROM (SELECT count(*) AS n FROM system.roles WHERE NOT held OR NOT live) missing, \
         (SELECT count(*) AS n FROM system.roles WHERE role = 'coordinator' AND held) c \
         WHERE missing.n = 0 AND c.n = {nodes}"
    )
}

pub fn gateway(index: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(127, 0, 0, 11 + index as u8), GATEWAY_PORT))
}

/// The file from which a node that is no founder reads its join token.
fn name_token_file(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("token")
}

fn configurations(dir: &Path, cast: Cast) -> anyhow::Result<Vec<NodeConfig>> {
    let address = |index: usize| SocketAddr::from((Place::Node(index).address(), MESH_PORT));
    let secret: String = uuid::Uuid::new_v4().simple().to_string();
    let config = |index: usize| {
        let data_dir = dir.join(Stage::name(index));
        let join_token = if index < cast.founders {
            format!("gl1.-.formation.{secret}")
        } else {
            format!("file:{}", name_token_file(&data_dir).display())
        };
        Ok(NodeConfig {
            cache: greylag_config::Cache::off(),
            name: Stage::name(index),
            mesh: "chaos".into(),
            data_dir,
            labels: cast.zones.iter().map(|zones| ("zone".to_owned(), zones[index].to_owned())).collect(),
            listen: address(index),
            seeds: (0..cast.founders).map(|i| address(i).to_string()).collect(),
            expect: u32::try_from(cast.founders)?,
            join_token: Some(join_token),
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
