//! A member that was admitted for a single source sends other nodes the requests that only coordinators may send, over
//! its real connections. All of them must be rejected, whatever principal they name.

use greylag_cluster::{
    Mesh,
    transport::{FrameReader, FrameWriter},
};
use greylag_config::NodeConfig;
use greylag_protocol::{
    JobId, NodeId, QueryId, TraceId,
    claims::Claims,
    frame::FrameKind,
    messages::{
        control::{
            Action, BearerClaim, BearerRequest, ControlCall, ControlReply, ControlRequest, DecideRequest,
            VisibilityRequest,
        },
        edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest},
    },
    state::Allowed,
};
use ractor::BytesConvertable;

use super::*;
use crate::rpc::Call;

/// A node admitted with `--role edge:archive` that an attacker controls.
async fn stolen(world: &World, dir: &tempfile::TempDir) -> Mesh {
    let ctx = world.node(0).ctx();
    let allowed = Some([Allowed::Edge(SourceName::new("archive").unwrap())].into());
    let token = ctx.mesh.create_join_token(1, Duration::from_secs(600), allowed).await.unwrap();
    let seed = ctx.mesh.state().member(ctx.node).unwrap().address.clone();
    let config = NodeConfig {
        name: "stolen".into(),
        data_dir: dir.path().join("stolen"),
        listen: ([127, 0, 0, 1], free_ports(1)[0]).into(),
        seeds: vec![seed],
        join_token: Some(token),
        ..NodeConfig::default()
    };
    let stolen = mesh(config).await;
    let links = stolen.links();
    until("it is connected to all", || {
        let links = links.borrow();
        links.len() == world.nodes.len() && links.values().all(|l| *l == greylag_cluster::LinkState::Connected)
    })
    .await;
    stolen
}

async fn ask(from: &Mesh, to: NodeId, role: &Role, request: ControlRequest) -> Result<ControlReply> {
    let call = ControlCall { deadline_ms: 5_000, role: role.clone(), request };
    match from.call(to, StreamTag::Control, &call, Duration::from_secs(10)).await?? {
        ControlReply::Error(error) => Err(error),
        reply => Ok(reply),
    }
}

/// All requests that only coordinators may send.
fn requests(asker: &Mesh, ca_holder: NodeId) -> Vec<ControlRequest> {
    let (query, job) = (QueryId(uuid::Uuid::nil()), JobId(uuid::Uuid::nil()));
    let principal = admin().principal;
    let claim = BearerClaim {
        requested_by: asker.node(),
        ca_holder,
        requested_unix_ms: asker.environment().clock.unix_ms(),
        principal: principal.clone(),
        ttl_secs: 60,
        id: "b".into(),
    };
    let signature = asker.sign(&claim.signed_bytes().unwrap());
    let (origin, tables, requested) = ("flight".to_owned(), vec![], vec![]);
    vec![
        ControlRequest::IssueBearer(BearerRequest { claim, signature }),
        ControlRequest::Decide(DecideRequest {
            query,
            principal: principal.clone(),
            action: Action::Select,
            origin: origin.clone(),
            tables,
            requested: vec![],
            claims: Claims::default(),
        }),
        ControlRequest::Visibility(VisibilityRequest {
            principal: principal.clone(),
            origin: origin.clone(),
            requested,
            claims: Claims::default(),
        }),
        ControlRequest::Cancel { query, principal: principal.clone() },
        ControlRequest::JobProgress { job, principal: principal.clone(), origin },
        ControlRequest::CancelJob { job, principal: principal.clone() },
        ControlRequest::ObserveQueries { reader: principal.clone() },
        ControlRequest::ObserveSubqueries { reader: principal },
        ControlRequest::ObserveActors,
        ControlRequest::ObserveBounds,
        ControlRequest::ObserveCircuits,
        ControlRequest::ObserveAudit,
        ControlRequest::ObserveUsage,
        ControlRequest::ObserveEvents,
        ControlRequest::ObserveSigns,
    ]
}

over_both!(a_stolen_edge_learns_nothing_and_is_believed_by_nobody);
async fn a_stolen_edge_learns_nothing_and_is_believed_by_nobody(peers: PeersKind) {
    let (world, dir) = (World::with_edges(1, 10, Setup::over(peers)).await, tempfile::tempdir().unwrap());
    let stolen = stolen(&world, &dir).await;
    let edge = Role::Edge(SourceName::new("a").unwrap());
    for (to, roles) in [(world.id(0), vec![Role::Coordinator, Role::Policy, Role::Planner]), (world.id(1), vec![edge])]
    {
        for role in roles {
            for request in requests(&stolen, to) {
                let shown = format!("{role}: {request:?}");
                let refused = ask(&stolen, to, &role, request).await.unwrap_err();
                assert_eq!(refused.code, ErrorCode::NotAllowed, "{shown}: {refused}");
            }
            assert_eq!(ask(&stolen, to, &role, ControlRequest::Probe).await.unwrap(), ControlReply::Alive);
        }
    }

    // The schema of a source, requested from its edge.
    let source = SourceName::new("a").unwrap();
    for request in
        [EdgeRequest::GetSchema { source: source.clone(), epoch: None }, EdgeRequest::Ping { source, epoch: None }]
    {
        let (trace, deadline_ms) = (TraceId(0), 5_000);
        let call = EdgeCall { version: EDGE_CALL_VERSION, parent: None, trace, deadline_ms, request };
        let (send, recv) = stolen.open(world.id(1), StreamTag::Data).await.unwrap();
        let mut send = FrameWriter::new(send);
        // The edge's node may already have stopped the stream.
        let _ = send.send(FrameKind::Request, &call).await;
        let refused = FrameReader::new(recv).recv::<EdgeReply>(FrameKind::Reply).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::NotAllowed, "{refused}");
    }
    stolen.shutdown().await;
    drop(stolen);
    world.stop().await;
}

/// As over a session of ractor_cluster, which does not tell actors who calls them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_counts_as_whoever_has_signed_it_and_where_it_was_meant_for() {
    let (world, dir) = (World::start(2, 10, Limits::default()).await, tempfile::tempdir().unwrap());
    let stolen = stolen(&world, &dir).await;
    let (here, there) = (&world.node(0).ctx().mesh, &world.node(1).ctx().mesh);
    let arrives = |bytes: Vec<u8>| Call::from_bytes(bytes).authorize(here).map_err(|error| error.code);
    let signed = |by: &Mesh, to, request| Call::signed(by, to, request).unwrap().into_bytes();
    let secret = || ControlRequest::ObserveAudit;

    assert_eq!(arrives(signed(there, here.node(), secret())), Ok(secret()));
    assert_eq!(arrives(signed(&stolen, here.node(), ControlRequest::Probe)), Ok(ControlRequest::Probe));
    assert_eq!(arrives(signed(&stolen, here.node(), secret())), Err(ErrorCode::NotAllowed));
    assert_eq!(arrives(signed(there, stolen.node(), secret())), Err(ErrorCode::BadSignature), "passed on");
    let mut changed = signed(there, here.node(), secret());
    *changed.last_mut().unwrap() ^= 1;
    assert_eq!(arrives(changed), Err(ErrorCode::BadSignature));
    assert!(arrives(Call::here(secret()).into_bytes()).is_err(), "unsigned");
    stolen.shutdown().await;
    drop(stolen);
    world.stop().await;
}
