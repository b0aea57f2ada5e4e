//! Every command, proposed by members with every kind of token.

#![expect(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::check_proposal;
use crate::{
    Epoch, ErrorCode, MeshId, NodeId, NodeUuid, SourceName,
    level::{Level, Release},
    principal::{Principal, PrincipalKind},
    state::{
        Allowed, ApiKey, AuditHead, Command, ControlState, DesiredRole, GovernCommand, Grant, LeaseId, Member,
        MemberStatus, MeshFacts, Period, QuotaCommand, QuotaKey, RegisterOp, RegisterRequest, Resource, ResourceId,
        Role, RoleCount, Rotation, SourceSpec,
    },
};

/// Without restrictions.
const FOUNDER: NodeId = NodeId(1);
/// `edge:archive`.
const EDGE: NodeId = NodeId(2);
const COORDINATOR: NodeId = NodeId(3);
const VOTER: NodeId = NodeId(4);
const POLICY: NodeId = NodeId(5);
const ALL: [NodeId; 5] = [FOUNDER, EDGE, COORDINATOR, VOTER, POLICY];

fn source(name: &str) -> SourceName {
    SourceName::new(name).unwrap()
}

fn member(id: NodeId) -> Member {
    let allowed = match id {
        EDGE => Some(Allowed::Edge(source("archive"))),
        COORDINATOR => Some(Allowed::Coordinator),
        VOTER => Some(Allowed::Voter),
        POLICY => Some(Allowed::Policy),
        _ => None,
    };
    Member {
        id,
        uuid: NodeUuid(Uuid::from_u128(id.0.into())),
        name: id.to_string(),
        address: String::new(),
        gateway: None,
        labels: BTreeMap::new(),
        outbound_only: false,
        voter: id == FOUNDER,
        status: MemberStatus::Up,
        status_since_unix_ms: 0,
        public_key: Vec::new(),
        allowed: allowed.map(|allowed| BTreeSet::from([allowed])),
        certified_by: Vec::new(),
    }
}

fn facts() -> MeshFacts {
    MeshFacts {
        id: MeshId(Uuid::nil()),
        name: "flock".into(),
        ca_certificate: Vec::new(),
        bearer_public_key: Vec::new(),
        founded_unix_ms: 0,
    }
}

fn formed() -> ControlState {
    let members = ALL.into_iter().map(|id| (id, member(id))).collect();
    ControlState { mesh: Some(facts()), members, ..ControlState::default() }
}

/// Reports that only the member itself may make.
fn of_itself(node: NodeId) -> Vec<Command> {
    let head = AuditHead { node, sequence: 1, hash: [0; 32] };
    vec![
        Command::Describe {
            node,
            uuid: NodeUuid(Uuid::nil()),
            name: String::new(),
            address: String::new(),
            gateway: None,
            labels: BTreeMap::new(),
            outbound_only: false,
        },
        Command::ReportRelease { node, release: Release::current(None) },
        Command::Certified { node, authority: Vec::new() },
        Command::ReportIdleRoles { node, roles: BTreeSet::new() },
        Command::Govern(GovernCommand::AuditHead { head }),
    ]
}

fn reach(node: NodeId, name: &str) -> Command {
    Command::ReportSourceHealth { node, source: source(name), version: 1, reached: false, now_unix_ms: 0 }
}

fn share(node: NodeId, name: &str) -> Command {
    Command::ShareSecret { node, source: source(name), option: "url".into(), id: 1, wrapped_keys: Default::default() }
}

fn spending(node: NodeId) -> [Command; 2] {
    let key = QuotaKey { organisation: "o".into(), agent: None, period: Period::Day };
    let lease = LeaseId { node, incarnation: 1, sequence: 1 };
    let ask = QuotaCommand::Lease { key: key.clone(), lease, need: 1, want: 1, now_unix_ms: 0 };
    [Command::Quota(ask), Command::Quota(QuotaCommand::Report { key, lease, spent: 0, closed: true, kept: 0 })]
}

/// Commands of members that keep the mesh's keys.
fn of_voters() -> Vec<Command> {
    let rotation = Rotation { former_ca: vec![], new_by_former: vec![], former_by_new: vec![], until_unix_ms: 0 };
    vec![
        Command::Form {
            facts: facts(),
            members: vec![],
            desired: BTreeMap::new(),
            grants: vec![],
            level: Level::NEWEST,
        },
        Command::Restore { state: Box::default() },
        Command::Admit { grant: "g".into(), member: Box::new(member(NodeId(9))), now_unix_ms: 0 },
        Command::RotateAuthority { ca_certificate: vec![], rotation: Box::new(rotation) },
    ]
}

/// Commands for administrators.
fn of_administrators() -> Vec<Command> {
    let principal = Principal {
        id: "eve".into(),
        kind: PrincipalKind::Person,
        roles: vec!["admin".into()],
        attributes: BTreeMap::new(),
    };
    let key = ApiKey {
        id: "k".into(),
        secret_hash: [0; 32],
        principal,
        scopes: BTreeSet::new(),
        networks: vec![],
        created_unix_ms: 0,
        expires_unix_ms: None,
        revoked_unix_ms: None,
        last_used_unix_ms: None,
    };
    let spec = SourceSpec {
        name: source("archive"),
        kind: "sqlite".into(),
        options: BTreeMap::new(),
        labels: BTreeMap::new(),
        replicas: 1,
    };
    let grant = Grant { id: "g".into(), public_key: vec![], uses_left: 1, expires_unix_ms: 0, allowed: None };
    let quota = QuotaKey { organisation: "o".into(), agent: None, period: Period::Day };
    let request = RegisterRequest { id: Uuid::nil(), after: 0 };
    let govern = [
        GovernCommand::PutKey { key: Box::new(key) },
        GovernCommand::RevokeKey { id: "k".into(), now_unix_ms: 0 },
        GovernCommand::KeysUsed { uses: vec![] },
    ];
    let others = [
        Command::ApplyResources { put: vec![], delete: vec![], by: String::new(), now_unix_ms: 0 },
        Command::SealSecret { source: source("archive"), version: 1, option: "url".into(), secret: Default::default() },
        Command::RaiseLevel { to: Level::NEWEST },
        Command::Remove { node: FOUNDER },
        Command::put(Resource::Source(spec)),
        Command::DeleteResource { id: ResourceId::Source(source("archive")), by: String::new(), now_unix_ms: 0 },
        Command::Want { role: Role::Policy, desired: None },
        Command::PutGrant { grant },
        Command::RevokeGrant { id: "g".into() },
        Command::SetDraining { node: FOUNDER, draining: true, now_unix_ms: 0 },
        Command::Register { name: "r".into(), op: RegisterOp::Remove, request },
        Command::put(Resource::Policy { id: "p".into(), text: "permit;".into() }),
        Command::put(Resource::Quota { key: quota, limit: 1 }),
    ];
    others.into_iter().chain(govern.map(Command::Govern)).collect()
}

fn of_the_leader() -> Vec<Command> {
    let (from, to) = (MemberStatus::Up, MemberStatus::Down);
    vec![
        Command::SetStatus { node: EDGE, from, to, now_unix_ms: 0 },
        Command::AddRole {
            role: Role::Policy,
            desired: DesiredRole { count: RoleCount::All, labels: BTreeMap::new() },
        },
        Command::SetVoter { node: EDGE, voter: true },
        Command::Assign { at: Epoch(0), changes: vec![] },
        Command::ResetBackoff { node: EDGE, source: source("archive"), tries: 1 },
        Command::EndRotation { former_ca: vec![] },
    ]
}

#[track_caller]
fn only(who: &[NodeId], commands: impl IntoIterator<Item = Command>) {
    let state = formed();
    for command in commands {
        for caller in ALL {
            let checked = check_proposal(&state, caller, &command).map_err(|error| error.code);
            let expected = if who.contains(&caller) { Ok(()) } else { Err(ErrorCode::NotAllowed) };
            assert_eq!(checked, expected, "{caller}: {command}");
        }
    }
}

#[test]
fn a_member_proposes_what_its_token_covers() {
    only(&[FOUNDER, COORDINATOR], of_administrators());
    only(&[FOUNDER, VOTER], of_voters());
    only(&[], of_the_leader());
    for node in ALL {
        only(&[node], of_itself(node));
    }
    only(&[EDGE], [reach(EDGE, "archive")]);
    only(&[], [reach(EDGE, "payroll"), reach(COORDINATOR, "archive")]);
    only(&[EDGE], [share(EDGE, "archive")]);
    only(&[], [share(EDGE, "payroll"), share(COORDINATOR, "archive")]);
    only(&[COORDINATOR], spending(COORDINATOR));
    only(&[], spending(EDGE));
}

#[test]
fn who_is_not_known_is_told_to_ask_again_and_who_was_removed_is_not() {
    let mut state = formed();
    state.removed.insert(NodeId(8));
    let code = |state: &ControlState, node| check_proposal(state, node, &of_itself(node)[0]).map_err(|e| e.code);
    assert_eq!(code(&state, NodeId(8)), Err(ErrorCode::NotAMember));
    assert_eq!(code(&state, NodeId(9)), Err(ErrorCode::NoLeader));
    assert_eq!(code(&ControlState::default(), NodeId(9)), Ok(()), "a founding member");
}
