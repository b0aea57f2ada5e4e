//! Opens the gateways of a node: builds once what they share, and then each that the configuration names.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use greylag_actors::{limits::bounds::Bound, node::Node, vitals::Vitals};
use greylag_cluster::identity::certificate::validity_of;
use greylag_config::{
    FlightServer, GrpcWebServer, HttpServer, NodeConfig, PostgresServer, parse_resources, resource_json,
};
use greylag_gateways::{
    flight,
    front::Front,
    http::{self, Asset, Documents, HttpParts},
    listener::{Connections, Limit, ListenerLimits},
    metrics::Render,
    model::Model,
    postgres,
    tls::ServerTls,
};
use greylag_protocol::{
    MeshError, NodeId, Result,
    problem::Lifetime,
    state::{ControlState, Member, MemberStatus, Resource},
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::{
    admin_token::OwnToken,
    cases::run_declared,
    identity::{GatewayIdentity, report_key_uses},
    sealer::MeshSealer,
};

/// Where `greylag node --dev` opens the gateways: at the ports that clients expect.
pub const USUAL: [(&str, &str); 5] = [
    ("flight", "127.0.0.1:50051"),
    ("postgres", "127.0.0.1:5439"),
    ("http", "127.0.0.1:8000"),
    ("mcp", "127.0.0.1:8002"),
    ("grpc_web", "127.0.0.1:8001"),
];

/// Pause between two looks at the gateways' certificate.
const CERTIFICATE_PAUSE: Duration = Duration::from_secs(5);

/// Running gateways, by their sections of the configuration.
pub type Servers = BTreeMap<&'static str, JoinHandle<Result<()>>>;

/// The gateways that a node is to have.
pub struct Gateways {
    flight: FlightServer,
    postgres: PostgresServer,
    http: HttpServer,
    mcp: HttpServer,
    /// Those whose tokens the node accepts.
    issuers: Vec<String>,
    model: Option<Arc<Model>>,
    grpc_web: GrpcWebServer,
    mesh: String,
    dev: bool,
}

impl Gateways {
    pub fn of(config: &NodeConfig, model: Option<Arc<Model>>) -> Self {
        let (flight, postgres, http) = (config.flight.clone(), config.postgres.clone(), config.http.clone());
        let issuers = config.identity.issuers.iter().map(|issuer| issuer.issuer.clone()).collect();
        Self {
            flight,
            postgres,
            http,
            mcp: config.mcp.clone(),
            grpc_web: config.grpc_web.clone(),
            issuers,
            model,
            mesh: config.mesh.clone(),
            dev: config.dev,
        }
    }

    /// Returns the running servers by their sections of the configuration. GL6001 if an address cannot be used.
    pub async fn open(
        self,
        identity: GatewayIdentity,
        own: OwnToken,
        node: &Arc<Node>,
        connections: Arc<Connections>,
        metrics: Option<Render>,
        closing: &CancellationToken,
    ) -> Result<Servers> {
        let mesh = &node.ctx().mesh;
        let (tls, providers) = (identity.tls.clone(), identity.providers.clone());
        let authenticator = identity.authenticator(mesh, own)?;
        node.ctx().identity.get_or_init(|| authenticator.clone());
        let reporting = report_key_uses(mesh.clone(), authenticator.clone());
        tokio::spawn(closing.clone().run_until_cancelled_owned(reporting));
        if let Some(tls) = &tls {
            let watching = watch_certificate(tls.clone(), node.ctx().vitals.clone());
            tokio::spawn(closing.clone().run_until_cancelled_owned(watching));
        }
        let front = Front { service: node.statements(), authenticator, tls, connections, model: self.model.clone() };
        let mut servers = Servers::new();
        // Connections that carry statements share the threads of these, so that a look-up wakes no others.
        let queries = &node.ctx().environment.queries;
        let others = mesh.clone();
        let parts = flight::GatewayParts {
            front: front.clone(),
            sealer: Arc::new(MeshSealer::new(mesh.clone())),
            gateways: Arc::new(move || reachable_gateways(&others.state(), others.node())),
            advertised: self.flight.advertised(),
        };
        if let Some(address) = self.flight.listen {
            let listener = listen("flight", address).await?;
            servers
                .insert("flight", tokio::spawn(queries.enter(flight::serve(listener, parts.clone(), closing.clone()))));
        }
        if let Some(address) = self.grpc_web.listen
            && let Some(listener) = self.listen_unless_taken("grpc_web", address).await?
        {
            let serving = flight::web::serve(listener, parts, self.grpc_web.origins.clone(), closing.clone());
            servers.insert("grpc_web", tokio::spawn(serving));
        }
        if let Some(address) = self.postgres.listen
            && let Some(listener) = self.listen_unless_taken("postgres", address).await?
        {
            servers.insert(
                "postgres",
                tokio::spawn(queries.enter(postgres::serve(listener, front.clone(), closing.clone()))),
            );
        }
        let assemble = |HttpServer { hosts, origins, .. }: HttpServer| {
            let (asked, front, metrics, providers) = (node.clone(), front.clone(), metrics.clone(), providers.clone());
            let (obstacles, mesh) = (Arc::new(move || asked.obstacles()), self.mesh.clone());
            let documents = Documents { test: run_declared, read: documents, write: resource_json };
            HttpParts { front, hosts, origins, mesh, obstacles, metrics, documents, providers, find_asset }
        };
        if let Some(address) = self.http.listen
            && let Some(listener) = self.listen_unless_taken("http", address).await?
        {
            servers.insert("http", tokio::spawn(http::serve(listener, assemble(self.http.clone()), closing.clone())));
        }
        if let Some(address) = self.mcp.listen
            && let Some(listener) = self.listen_unless_taken("mcp", address).await?
        {
            let serving = http::serve_mcp(listener, assemble(self.mcp.clone()), self.issuers.clone(), closing.clone());
            servers.insert("mcp", tokio::spawn(serving));
        }
        Ok(servers)
    }

    /// `None` if another program, such as another node for development, already uses the usual address.
    async fn listen_unless_taken(&self, section: &str, address: SocketAddr) -> Result<Option<TcpListener>> {
        let is_usual = USUAL.iter().any(|(known, usual)| *known == section && *usual == address.to_string());
        match listen(section, address).await {
            Err(error) if self.dev && is_usual => {
                tracing::warn!(%error, "this server is not started");
                Ok(None)
            }
            listener => listener.map(Some),
        }
    }
}

/// Keeps the node informed of the end of the gateways' certificate, whose files can be replaced at any time.
async fn watch_certificate(tls: Arc<ServerTls>, vitals: Arc<Vitals>) {
    loop {
        let chain = tls.read_chain().await;
        let validities = chain.iter().filter_map(|certificate| validity_of(certificate).ok());
        let first_to_end = validities.min_by_key(|validity| validity.expires_unix_ms);
        vitals.note_gateway_certificate(first_to_end.map(Lifetime::from));
        vitals.note_gateway_certificate_error(tls.find_error().map(|error| error.message));
        tokio::time::sleep(CERTIFICATE_PAUSE).await;
    }
}

fn find_asset(name: &str) -> Option<Asset> {
    let file = greylag_console::find_file(name)?;
    Some(Asset { media_type: file.media_type, plain: file.plain, gzip: file.gzip, brotli: file.brotli })
}

/// Declared resources as `greylag apply` reads them, without files beside them.
fn documents(text: &str) -> Result<Vec<Resource>> {
    parse_resources(text, &|name| {
        let message = format!("the file `{name}` cannot be read from here: write the policy's `text` in the document");
        Err(MeshError::invalid_resource(message))
    })
}

async fn listen(section: &str, address: SocketAddr) -> Result<TcpListener> {
    let listener = TcpListener::bind(address)
        .await
        .map_err(|e| MeshError::invalid_config(format!("cannot listen on `{section}.listen` = `{address}`: {e}")))?;
    tracing::info!(%address, "{section} server listening");
    Ok(listener)
}

/// A limit of the gateways, as `system.bounds` shows it.
struct ListedLimit(Arc<Bound>);

impl Limit for ListedLimit {
    fn max(&self) -> u64 {
        self.0.max()
    }

    fn take(&self, amount: u64) -> bool {
        self.0.reserve(amount)
    }

    fn release(&self, amount: u64) {
        self.0.release(amount);
    }
}

/// The connections of all gateways of a node.
pub fn limit_connections(node: &Node) -> Arc<Connections> {
    let ctx = node.ctx();
    let (limits, timing) = (&ctx.limits, &ctx.timing);
    let listed = |name, max| Arc::new(ListedLimit(ctx.bounds.open(name, "gateways", max)));
    let authenticated = listed("limits.gateway_connections_max", limits.gateway_connections_max.into());
    let request_bytes = listed("limits.request_bytes_max", limits.request_bytes_max);
    let limits = ListenerLimits {
        unauthenticated_max: limits.unauthenticated_connections_max as usize,
        per_address_max: limits.address_connections_max as usize,
        authentication_timeout: Duration::from_millis(timing.authentication_ms),
        request_timeout: Duration::from_millis(timing.request_ms),
        ..ListenerLimits::default()
    };
    Connections::new(limits, authenticated, request_bytes)
}

/// Gateways of running members that clients of `own` can reach. A gateway on loopback is only included for members on
/// the same machine: elsewhere its address belongs to another program, which must not receive a client's token.
fn reachable_gateways(state: &ControlState, own: NodeId) -> Vec<String> {
    let machine = |member: &Member| member.address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let here = state.member(own).and_then(machine);
    let is_loopback = |gateway: &str| gateway.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let up = state.members.values().filter(|member| member.status == MemberStatus::Up);
    let gateways = up.filter_map(|member| {
        let gateway = member.gateway.as_deref()?;
        (!is_loopback(gateway) || machine(member) == here).then(|| gateway.to_owned())
    });
    gateways.collect()
}

#[cfg(test)]
mod tests {
    use greylag_protocol::NodeUuid;

    use super::*;

    fn member(id: u64, address: &str, gateway: Option<&str>) -> (NodeId, Member) {
        let member = Member {
            id: NodeId(id),
            uuid: NodeUuid(uuid::Uuid::from_u128(id.into())),
            name: format!("node{id}"),
            address: address.to_owned(),
            gateway: gateway.map(str::to_owned),
            labels: BTreeMap::new(),
            outbound_only: false,
            voter: true,
            status: MemberStatus::Up,
            status_since_unix_ms: 0,
            public_key: Vec::new(),
            allowed: None,
            certified_by: Vec::new(),
        };
        (NodeId(id), member)
    }

    #[test]
    fn a_gateway_on_another_machines_loopback_is_not_named() {
        let mut state = ControlState::default();
        state.members.extend([
            member(1, "a.example:7400", Some("127.0.0.1:50051")),
            member(2, "a.example:7401", Some("127.0.0.1:50052")),
            member(3, "b.example:7400", Some("127.0.0.1:50053")),
            member(4, "b.example:7401", Some("10.0.0.4:50051")),
            member(5, "a.example:7402", None),
            member(6, "a.example:7403", Some("127.0.0.1:50056")),
        ]);
        if let Some(lost) = state.members.get_mut(&NodeId(6)) {
            lost.status = MemberStatus::Down;
        }
        assert_eq!(reachable_gateways(&state, NodeId(1)), ["127.0.0.1:50051", "127.0.0.1:50052", "10.0.0.4:50051"]);
        assert_eq!(reachable_gateways(&state, NodeId(4)), ["127.0.0.1:50053", "10.0.0.4:50051"]);
    }
}
