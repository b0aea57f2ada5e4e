//! Random values of all messages. `each` returns one value per variant, so that tests cannot miss one.

#![expect(deprecated, reason = "deprecated calls are messages too")]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use arrow::datatypes::Schema;
use greylag_protocol::{
    AttemptId, Epoch, ErrorCode, JobId, MeshError, MeshId, NodeId, NodeUuid, QueryId, SourceName, SubqueryId, TraceId,
    admin::*,
    apply::{AppliedResource, ApplyReport, ApplyRequest},
    claims::Claims,
    dialect::StatementDialect,
    filter::{Comparison, FilterNode, FilterValue, LikePart, RowFilter, Term},
    level::{Level, Release},
    lineage::{ColumnOrigin, Derivation, Lineage},
    memories::{Erasure, Reassignment},
    messages::{
        authority::*, capture::*, chaos::*, control::*, edge::*, forward::*, health::*, history::*, join::*,
        observed::RepeatedTask, relay::*, table_step::*, write::*,
    },
    obligation::{ColumnMask, DateUnit, HiddenColumn, Mask, MaskRule, MaskSalt, Notice, NoticeMode, TableObligation},
    owner::Owner,
    principal::{Principal, PrincipalKind, Priority},
    problem::{Lifetime, NodeSigns, Problem, Severity},
    repair::RepairMode,
    resume::ResumePoint,
    schema::{Dialect, ForeignKey, NativeColumn, RowGroups, SourceSchema, TableSchema, WireSchema},
    source_role::{TablePrivilege, TableRole},
    state::{ResourceId, *},
    statement::{
        AdminCall, AdminReply, Delivery, Distribution, JobState, JoinTokenInfo, Progress, SessionOptions, StageOutput,
        WideDecimals,
    },
    step::{Step, StepTimes},
    trace::TraceParent,
    versions::{FileRow, FileStatus, Pin, PinRequest},
};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::{Dice, column_types};

pub trait Roll: Sized {
    fn roll(dice: &mut Dice) -> Self;
}

/// One value per variant.
pub trait Each: Sized {
    fn each(dice: &mut Dice) -> Vec<Self>;
}

impl<T: Each> Roll for T {
    fn roll(dice: &mut Dice) -> Self {
        let mut all = T::each(dice);
        all.swap_remove(dice.below(all.len()))
    }
}

pub trait TypeVisitor {
    /// `shapes` has the names of variant and fields for each value of `T::each`.
    fn visit<T: Each + Serialize + DeserializeOwned>(&mut self, name: &str, shapes: &[&str]);
}

/// A type that is `#[non_exhaustive]` has no literal here, so the fields of a given value are replaced.
macro_rules! roll_struct {
    ($dice:ident, { $($field:ident)* } { $($unsent:ident)* }) => {
        Self { $($field: Roll::roll($dice),)* $($unsent: Default::default(),)* }
    };
    ($dice:ident, { $($field:ident)* } {} ($base:expr)) => {{
        let mut value = $base;
        $(value.$field = Roll::roll($dice);)*
        value
    }};
}

macro_rules! structs {
    ($($name:ident { $($field:ident),* $(,)? } $(+ $unsent:ident)* $(= $base:tt)?)*) => {
        $(impl Each for $name {
            fn each(dice: &mut Dice) -> Vec<Self> {
                vec![roll_struct!(dice, { $($field)* } { $($unsent)* } $($base)?)]
            }
        })*

        pub fn visit_structs(visitor: &mut impl TypeVisitor) {
            $(visitor.visit::<$name>(stringify!($name), &[concat!($(" ", stringify!($field)),*)]);)*
        }
    };
}

macro_rules! enums {
    ($($name:ident { $($variant:ident $(($($item:tt),*))? $({ $($field:ident),* })?),* $(,)? } $(+ $open:ident)?)*) => {
        $(impl Each for $name {
            fn each(dice: &mut Dice) -> Vec<Self> {
                let _ = &dice;
                // Fails to compile if a new variant is not listed, unless the type is marked `+ non_exhaustive`.
                let _listed = |v: &Self| match v { $(Self::$variant { .. } => (),)* $(_ => { stringify!($open); })? };
                vec![$(Self::$variant $(($({ stringify!($item); Roll::roll(dice) }),*))? $({ $($field: Roll::roll(dice)),* })?),*]
            }
        })*

        pub fn visit_enums(visitor: &mut impl TypeVisitor) {
            $(visitor.visit::<$name>(stringify!($name), &[$(concat!(" ", stringify!($variant) $($(, " ", stringify!($field))*)?)),*]);)*
        }
    };
}

macro_rules! numbers {
    ($($t:ty)*) => {
        $(impl Each for $t {
            fn each(dice: &mut Dice) -> Vec<Self> {
                vec![0, 1, 250, <$t>::MAX, dice.roll() as $t]
            }
        })*
    };
}
numbers!(u16 u32 u64 u128 usize i32 i64);

macro_rules! newtypes {
    ($($t:ident)*) => { $(impl Each for $t { fn each(dice: &mut Dice) -> Vec<Self> { vec![Self(Roll::roll(dice))] } })* };
}
newtypes!(NodeId NodeUuid MeshId QueryId JobId Epoch TraceId);

impl Each for u8 {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![dice.roll() as u8]
    }
}
impl Each for bool {
    fn each(_: &mut Dice) -> Vec<Self> {
        vec![false, true]
    }
}
impl Each for Uuid {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Uuid::from_u128(Roll::roll(dice))]
    }
}
impl Each for String {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![String::new(), "gås".into(), "x".repeat(dice.below(60)), format!("{:x}", dice.roll())]
    }
}
impl Each for Duration {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Duration::from_micros(dice.roll() >> 20)]
    }
}
impl<T: Each> Each for Option<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![None, Some(T::roll(dice))]
    }
}
impl<T: Each> Each for Box<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Box::new(T::roll(dice))]
    }
}
impl<T: Each> Each for Vec<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let len = dice.below(4);
        vec![(0..len).map(|_| T::roll(dice)).collect()]
    }
}
impl<T: Each> Each for std::collections::VecDeque<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Vec::<T>::roll(dice).into()]
    }
}
impl<T: Each + Ord> Each for BTreeSet<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Vec::<T>::roll(dice).into_iter().collect()]
    }
}
impl<K: Each + Ord, V: Each> Each for BTreeMap<K, V> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let len = dice.below(4);
        vec![(0..len).map(|_| (K::roll(dice), V::roll(dice))).collect()]
    }
}
impl<A: Each, B: Each> Each for (A, B) {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![(A::roll(dice), B::roll(dice))]
    }
}
impl Each for [u8; 32] {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![std::array::from_fn(|_| dice.roll() as u8)]
    }
}
impl Each for SourceName {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![SourceName::new(format!("s{}", dice.below(1000))).unwrap()]
    }
}
impl<T: Each> Each for Versioned<T> {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Versioned { version: Roll::roll(dice), value: Roll::roll(dice) }]
    }
}
impl Each for StepTimes {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let mut times = StepTimes::default();
        Step::ALL.iter().for_each(|step| times.add(*step, Roll::roll(dice)));
        vec![times]
    }
}
impl Each for TimeOfDay {
    fn each(dice: &mut Dice) -> Vec<Self> {
        TimeOfDay::parse(&format!("{}:{:02}", dice.below(24), dice.below(60))).into_iter().collect()
    }
}
impl Each for Level {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![Level(Roll::roll(dice))]
    }
}
impl Each for SecretText {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![SecretText::new(Roll::roll(dice))]
    }
}

impl Each for MaskSalt {
    fn each(dice: &mut Dice) -> Vec<Self> {
        vec![MaskSalt(Roll::roll(dice))]
    }
}
impl Each for Network {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let v4 = format!("10.{}.0.0/16", dice.below(256));
        vec![v4.parse().unwrap(), "2001:db8::/32".parse().unwrap()]
    }
}
impl Each for ErrorCode {
    fn each(_: &mut Dice) -> Vec<Self> {
        ErrorCode::ALL.to_vec()
    }
}
impl Each for WireSchema {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let types = column_types(dice);
        vec![WireSchema(Arc::new(Schema::new(types)))]
    }
}
impl Each for char {
    fn each(_: &mut Dice) -> Vec<Self> {
        vec!['*', 'å', '\u{1f986}']
    }
}
impl Each for RowFilter {
    fn each(dice: &mut Dice) -> Vec<Self> {
        let mut nodes = vec![
            FilterNode::Constant(Roll::roll(dice)),
            FilterNode::IsNull(Roll::roll(dice)),
            FilterNode::IsNotNull(Roll::roll(dice)),
            FilterNode::Compare { op: Roll::roll(dice), left: Roll::roll(dice), right: Roll::roll(dice) },
            FilterNode::In { column: Roll::roll(dice), values: Roll::roll(dice) },
            FilterNode::Like { column: Roll::roll(dice), pattern: Roll::roll(dice) },
        ];
        let leaves = nodes.len() as u32;
        let some: Vec<u32> = (0..leaves / 2).collect();
        nodes.extend([FilterNode::Or(some), FilterNode::Not(leaves)]);
        nodes.push(FilterNode::And((leaves / 2..leaves).chain([leaves + 1]).collect()));
        vec![RowFilter::nothing(), RowFilter::try_from(nodes).unwrap()]
    }
}

enums! {
    Comparison { Equal, NotEqual, Less, LessOrEqual }
    FilterValue { Bool(0), Integer(0), Text(0), Decimal(0), Instant(0) }
    FilterNode { Constant(0), IsNull(0), IsNotNull(0), Compare { op, left, right }, In { column, values }, Like { column, pattern }, And(0), Or(0), Not(0) }
    Term { Column(0), Value(0) }
    LikePart { Text(0), Any }
    DateUnit { Hour, Day, Month, Quarter, Year }
    Mask { Truncate(0), Partial { first, last, fill }, Hash, Full, Redact(0), Null }
    NoticeMode { Warn, Log }
    PrincipalKind { Person, Agent, Service }
    Priority { Low, Normal, High, Critical }
    Action { Select, Describe, Explain, Manage }
    Verdict { Permit, Deny { reason } }
    Compression { None, Lz4, Zstd }
    Dialect { DataFusion, Sqlite, Postgres, MySql, Standard }
    Delivery { Streamed, Spooled, Eager }
    Distribution { Auto, Always, Never }
    StageOutput { Auto, Kept, Streamed } + non_exhaustive
    StatementDialect { PostgreSql, Snowflake, Prql }
    RepairMode { Off, Suggest, Run }
    WideDecimals { Keep, Fit, Narrow } + non_exhaustive
    Severity { Critical, Warning, Notice } + non_exhaustive
    MemberStatus { Up, Down, Draining }
    Role { Coordinator, Planner, Policy, Edge(0), Worker }
    Allowed { Coordinator, Policy, AnyEdge, Edge(0), Voter, Worker }
    RoleCount { All, AtMost(0) }
    ControlRequest {
        IssueBearer(0), Decide(0), Visibility(0), Probe, Cancel { query, principal }, JobProgress { job, principal, origin },
        CancelJob { job, principal }, ObserveQueries { reader }, ObserveSubqueries { reader }, ObserveActors, ObserveBounds, ObserveCircuits, ObserveAudit,
        ObserveUsage, ObserveEvents, NoteJob { job, note }, ReserveTurns { key, count }, ObserveSigns, ObservePools,
    }
    JobNote { Begins, Ended, Cancelled }
    ControlReply {
        Bearer(0), Decision(0), Visibility(0), Alive, Cancelled(0), Progress(0), Queries { rows, truncated },
        Subqueries { rows, truncated },
        Actors { rows, truncated }, Bounds { rows, truncated }, Circuits { rows, truncated },
        Usage { rows, truncated }, Audit { rows, truncated }, Events { rows, truncated }, Error(0),
        JobNoted { begun, cancelled }, Turns(_), Signs(0), Pools(0),
    }
    JobState { Running, Done, Failed(0) }
    EdgeRequest { Query(0), GetSchema { source, epoch }, Ping { source, epoch }, Snapshot { source }, Pin { source, epoch, tables }, ListFiles { source }, Write { source, epoch, request }, Probe { spec, owner }, ListPrivileges { source, epoch, role }, RecallSchema { source, version, epoch }, Capture { source, epoch, request } }
    EdgeReply { Schema(0), Began { snapshot, after_key }, Pong { source_ms }, Snapshot(0), Pins(0), Files(0), Written(0), Privileges(0), Recalled { schema, read_at }, Captured(0) }
    WriteStep { Open(0), Stage(0), Commit(0), Discard(0), Clean { published }, Erase { last_run }, Change(0), Reassign(0), Expire { published }, EraseMemories(0), Table(0) }
    WriteReply { Version(0), Staged(0), Done, Changed { deleted }, Reassigned { memories }, Unchanged, Expired { next_in_ms }, Table(0) }
    TableStep { Create { columns, partition_by }, Describe { run, name }, Edit { base, kind, columns }, Apply { staged, run }, Revert { staged, run }, Compact { run }, Expire { run }, Erase, Export { path, format, columns } }
    EditKind { Append, Replace, Redefine(0), Delete, Change }
    ExportFormat { Parquet, Csv { delimiter, null, header, quote } }
    WriteCommand { Draft { folder, source, expires_unix_ms }, Release { folders }, Forget { folder }, Begin { id, changes, tag, now_unix_ms }, Abandon { id, failure }, Finish { id, run, rows, now_unix_ms } }
    Reader { Everybody, Role(0), Group(0), User(0) } + non_exhaustive
    LookBack { Milliseconds(0), Count(0) } + non_exhaustive
    Derivation { Copied, Computed, Aggregated } + non_exhaustive
    CaptureRequest { Check(0), Copy(0), ReadChanges { table, after }, Sweep { prefix, wanted } } + non_exhaustive
    CaptureReply { Done, Rows(0), NeedsCopy(0) } + non_exhaustive
    RunCommand { Request { after, extent }, Claim { after, claims, node, now_unix_ms }, End { claims, run, published }, Fire { run, after, mark, checked_unix_ms, firings }, Deliver { id }, Withdraw { run } }
    Condition { Rows { sql }, Similar { text, threshold } }
    Extent { AsDeclared, Whole }
    PromiseKind { Columns, Check, Freshness, Metric }
    PromiseStatus { Unchecked, Kept, Drifted, Breached, Failed }
    FileStatus { Failed, Skipped, Read }
    JoinBody { Hello(0), Enrol { candidate, csr } }
    JoinReplyBody { Fresh { me, others }, Formed { mesh, members }, Enrolled(0), AskOthers(0), Refused(0) }
    ForwardRequest { Propose(0), ReadIndex, Addresses, Voters }
    ForwardReply { Committed(0), ReadIndex(0), NotLeader(0), Failed(0), Addresses(0), Voters(0) }
    AuthorityBody { Renew { csr }, Keys, Keep { keys, ca_certificate }, Rotate { overlap_ms }, MaskSalt }
    AuthorityReply { Certificate(0), Keys(0), Kept, Rotated, NotKept, Refused(0), MaskSalt(0) }
    HealthReply { Report(0), Unknown }
    RelayRequest { FindPath { to }, Connect { to, via }, Accept { from, via } } + non_exhaustive
    RelayReply { Path { via }, Connected { via } } + non_exhaustive
    PeerHealth { Linked, Heard { ago_ms }, Silent }
    Outcome { Done { epoch }, Admitted { node, epoch }, Applied { version, changed }, Register { version, value }, Quota(0), Refused(0) }
    Period { Hour, Day, Month, Second }
    QuotaCommand { Lease { key, lease, need, want, now_unix_ms }, Report { key, lease, spent, closed, kept } }
    QuotaOutcome {
        Granted { amount, period_end_unix_ms }, Exhausted { limit, left, period_end_unix_ms }, Unlimited, Done, Repeated,
        Stale,
    }
    AttributeKind { Text, Integer, Bool, Texts }
    Scope { Query, Describe, Manage, Metrics }
    GovernCommand {
        PutKey { key }, RevokeKey { id, now_unix_ms }, KeysUsed { uses },
        AuditHead { head }, PutBearer { token }, RevokeBearer { id, now_unix_ms },
    }
    RegisterExpect { Version(0), Value(0) }
    RegisterOp { Write { value }, CompareAndSet { expect, value }, Add { delta }, Remove }
    Command {
        Form { facts, members, desired, grants, level }, Restore { state }, Admit { grant, member, now_unix_ms },
        Describe { node, uuid, name, address, gateway, labels, outbound_only },
        SetStatus { node, from, to, now_unix_ms }, SetVoter { node, voter }, Remove { node },
        PutResource { resource, expect_version, by, now_unix_ms }, DeleteResource { id, by, now_unix_ms }, Want { role, desired }, Assign { at, changes },
        PutGrant { grant }, RevokeGrant { id }, SetDraining { node, draining, now_unix_ms },
        ReportSourceHealth { node, source, version, reached, now_unix_ms }, ResetBackoff { node, source, tries },
        RotateAuthority { ca_certificate, rotation }, Certified { node, authority }, EndRotation { former_ca },
        Register { name, op, request }, Govern(0), Quota(0), ReportIdleRoles { node, roles },
        ReportRelease { node, release }, RaiseLevel { to }, AddRole { role, desired }, Run { subject, command }, Write(0),
        ApplyResources { put, delete, by, now_unix_ms }, SealSecret { source, version, option, secret },
        ShareSecret { node, source, option, id, wrapped_keys },
    }
    AdminCall {
        PutResource { resource, expect_version }, CheckResource { resource, beside }, DeleteResource { id },
        CreateJoinToken { uses, ttl_secs, allowed }, ListJoinTokens,
        RevokeJoinToken { id }, RemoveNode { node }, IssueBearer { principal, ttl_secs },
        DrainNode { node }, UndrainNode { node }, SaveSnapshot { from }, RotateAuthority { overlap_secs },
        ReadRegister { name }, ChangeRegister { name, op, request },
        CreateKey { principal, scopes, networks, ttl_secs }, ListKeys { after }, RevokeKey { id }, ShowResource { of },
        Why(0), ListBearers { after }, RevokeBearer { id }, HeldRoles { node }, ListResources, ListHistory { of },
        DescribeMesh, SaveBackup { from }, DescribeLevels, RaiseLevel { to }, TryPolicies(0),
        PlanChaos(0), StartChaos(0), PollChaos { id, seen }, StopChaos { id }, ReassignMemories { issuer, ids }, ApplyResources(0),
        SealSecret { source, option, value }, ListProblems,
        ApplySource { spec, expect_version }, DropSource { name }, PutPolicy { id, text, expect_version },
        CheckPolicy { id, text, beside }, DropPolicy { id }, PutTag { tag, places, expect_version },
        DeclareAttribute { name, kind }, PutSettings { settings, expect_version }, SetQuota { key, limit },
    }
    AdminReply { Applied { version, changed }, Token { token }, Tokens(0), Snapshot { hex, bytes, digest },
        Register { version, value }, Key { id, key }, Keys { keys, more }, Fits { tables }, Resource(0), Why(0), Done, Bearers { tokens, more }, Roles(0), Resources(0), History(0),
        Mesh(0), Levels(0), Trial(0), ChaosPlan(0), Chaos(0), ChaosStopped(0), AppliedAll(0), Reassigned { memories },
        Problems(0),
    }
    ResourceId { Source(0), Policy(0), Tag(0), Attribute(0), Governance, Quota(0), View(0), Term(0), Description(0), Dashboard(0), Contract(0), Organisation(0), Trigger(0), User(0), Pool(0) }
    Resource {
        Source(0), Policy { id, text }, Tag { tag, places }, Attribute { name, kind }, Governance(0), Quota { key, limit }, View(0),
        Term(0), Description(0), Dashboard(0), Contract(0), Organisation(0), Trigger(0), User(0), Pool(0),
    }
    Chart { Table, Number, Line, Bar }
    HistoryKind { Queries, Subqueries, Events, Usage, Load, Requests, Audit }
    HistoryRequest { ReadPage { kind, selection, from }, ListAuditFiles, ReadAuditFile { from, bytes } }
    HistoryReply { Page(0), AuditFiles(0), AuditBytes(0) }
    FaultKind { RestartRole, DropLink, DelayEdge }
    Fault { RestartRole { role }, DropLink { peer }, DelayEdge { source, delay_ms } }
    ChaosEnding { Completed, Stopped, Failed(0) }
    ChaosRequest { Report { lease }, Inject { id, fault, hold_ms }, Heal { id }, Stop { id }, Release { id } }
    ChaosReply { Report(0), Done { had_lease } }
    WordOutcome { OfOthers, Holds, Fails, Errs, Depends { filter, residual }, Unusable(0) }
}

structs! {
    MeshError { code, message, node, source }
    Principal { id, kind, roles, attributes }
    CheckBeside { attributes, tags }
    ChaosSpec { seed, kinds, nodes, duration_ms, faults_max, concurrent_max, interval_ms, hold_ms, delay_ms, errors_max }
    ChaosPlan { faults, excluded }
    ChaosProgress { id, events, faults, recovered, recovery_ms_max, statements, errors, ending }
    ChaosEvent { at_ms, text }
    ChaosReport { allows_faults, is_stopped, serving, linked, statements, errors }
    ControlCall { deadline_ms, role, request }
    SignedCall { caller, payload, signature }
    AddressedCall { to, request }
    BearerRequest { claim, signature }
    BearerClaim { requested_by, ca_holder, requested_unix_ms, principal, ttl_secs, id }
    SubqueryId { query, ordinal }
    AttemptId { subquery, partition, attempt }
    TableName { source, schema, table }
    Claims { agent_id, framework, request_id, priority }
    DecideRequest { query, principal, action, origin, tables, requested, claims }
    RequestedTable { table, columns }
    VisibilityRequest { principal, origin, requested, claims }
    Visibility { described, hidden, whole, readable, plain, masked, masks, filtered_by, forbidden }
    MaskReason { column, mask, policies }
    Decision { query, verdict, epoch, decided_by, tables, requested, obligations, policies, notices }
    TableObligation { table, filter, masks, hidden, policies }
    HiddenColumn { column, policies }
    ColumnMask { column, rules }
    MaskRule { mask, when, policies }
    Notice { mode, policies, change }
    QueryRow {
        query, coordinator, principal, organisation, agent, priority, gateway, state, sql, started_unix_ms,
        queue_position, epoch, times, rows, bytes, cost, restarts, error, own, ended_unix_ms, plan, workers,
        missing_sources, cache, cache_age_ms, repeated_tasks, pool,
    }
    SubqueryRow { query, ordinal, attempt, source, edge, rule, state, sql, rows, bytes, elapsed_us, error, own, node, started_unix_ms, rows_expected }
    WorkerProgress { node, tasks, cpu_ms }
    RepeatedTask { stage, task, node, cause, former_node } = (RepeatedTask::new(0, 0, NodeId(0), ""))
    ActorRow { node, name, supervisor, state, restarts, last_failure }
    Progress { node, rows, state }
    BoundRow { node, name, of, max, used, peak, refused }
    AuditRow {
        node, sequence, at_unix_ms, kind, query, principal, organisation, acts_for, agent, credential, gateway, client,
        action, statement, tables, columns, decision, epochs, rows, bytes, attempts, cost, duration_us, outcome, code,
        claimed, written_by, missing_sources, issuer, impersonated_by,
    }
    DecisionRow { permitted, reason, policies, epoch, decided_by, row_filters, masks, hidden, notices }
    CircuitRow { coordinator, source, edge, state, failures, failing_ms, next_try_ms, error }
    EventRow { at_unix_ms, event, subject, detail, seen_by }
    UsageRow {
        coordinator, since_unix_ms, organisation, agent, statements, refused, rows_returned, bytes_returned,
        rows_scanned, bytes_scanned, source_ms, cpu_ms, microcredits,
    }
    EdgeCall { version, trace, parent, deadline_ms, request }
    SignedSubquery { payload, signer, signature }
    Owner { organisation, kind, id, acts_for, issuer }
    Subquery { attempt, edge, source, sql, schema, owner, epoch, expires_unix_ms, batch_rows, compression, resume, reattach, keyset, snapshot, definitions, part, role, pool }
    TablePart { index, count, row_groups }
    RowGroups { count, digest }
    SharedSnapshot { name, one_by_one }
    PinRequest { schema, table, definition, version }
    Pin { version, shown, is_lasting, content, described }
    FileRow { table, path, status, format, bytes, guessed, reason }
    Keyset { schema, table, after }
    AfterKey { sql, snapshot }
    ResumePoint { batches, rows, digest }
    Trailer { attempt, batches, rows, reattached }
    SourceSchema { source, kind, dialect, version, default_schema, tables }
    TableSchema { schema, name, columns, native, primary_key, unique, foreign_keys, rows, bytes, row_groups, definition, unsupported, comment }
    ForeignKey { name, referenced_schema, referenced_table, columns, on_update, on_delete }
    NativeColumn { type_name, order_is_binary, distinct, range, nulls, comment }
    JoinRequest { token_id, signature, body }
    JoinReply { proof, body }
    AuthorityRequest { node, body }
    HealthRequest { of }
    HealthReport { node, peers, stall, disk, round_trips_us, uptime_ms, relayed }
    Span { first, last }
    Selection { span, query }
    Cursor { file, offset }
    HistoryPage { blocks, next, running, oldest_unix_ms, started_unix_ms }
    Stall { lasted_ms, ended_ago_ms }
    DiskReport { slow, slowest_ms, full, free_bytes, refused }
    Candidate { mesh_name, expect, uuid, name, address, labels, gateway, outbound_only, knows }
    Enrolment { mesh, node, certificate, ca_certificate, authority, members, rotation, epoch }
    Authority { ca_key, bearer_key }
    ControlState { mesh, epoch, members, removed, next_node, desired, held, sources, grants, draining, idle_roles, rotation, unreached, registers, governance, views, history, level, releases, metadata, contracts, schedules, organisations, triggers, outboxes, sealed, pools, written }
    Pool { name, labels, running_statements_max, queue_statements_max, memory_bytes_max, query_memory_bytes_max, cpu, rules } = (Pool::default())
    PoolRule { organisation, role, agent, rows_min, bytes_min, order } = (PoolRule::default())
    CpuLimit { ms_max, period_ms } = (CpuLimit::new(0, 0))
    PoolMemory { pools, query_bytes_max } = (PoolMemory::default())
    PoolRow { pool, running, queued, admitted, rejected, cpu_ms, memory_bytes, recent_cpu_ms } = (PoolRow::default())
    Trigger { name, condition, principal, every_ms, url, secret, tls_ca }
    Outbox { mark, checked_unix_ms, pending, delivered }
    Firing { id, at_unix_ms, body }
    MemoryChange { owner, id, new }
    MemoryContent { text, metadata, model, embedding }
    Organisation { name, prefix, paths, secrets, hosts, drivers, labels }
    Contract { name, owner, columns, checks, freshness_ms, freshness_column, every_ms, metrics }
    ContractMetric { sql, goal } = (ContractMetric::default())
    Finding { kind, name, status, detail, value_bits }
    Schedule { last_id, sequence, requested, open, last, published }
    OpenRun { id, extent, began_unix_ms, node, claims }
    EndedRun { id, began_unix_ms, ended_unix_ms, error, findings }
    Publication { sequence, stored, inputs, fresh_unix_ms, published_unix_ms, basis, rewritten_by, read_unix_ms, capture }
    Capture { position, wal_bytes, is_wal_limited, copied_unix_ms, copy_ms, copy_reason } = (Capture::default())
    CapturePosition { server, table, lsn } = (CapturePosition::default())
    CapturedRows { position, key, has_news, wal_bytes, is_wal_limited } = (CapturedRows::default())
    FollowedTable { schema, table, definition, columns, slot } = (FollowedTable::new("", "", "", Schema::empty().into(), String::new()))
    Following { wal_bytes_max } = (Following::default())
    Lineage { tables, columns } = (Lineage::default())
    ColumnOrigin { table, column, derivation } = (ColumnOrigin::new(Roll::roll(&mut Dice::new(0)), "", Derivation::Copied))
    StoredVersion { number, name, run, fingerprint, watermark, rows, only_grew }
    Input { table, columns, read, origin }
    Materialization { source, every_ms, incremental_by, refresh_at, time_zone, look_back, unique_key, partition_by, following, usable_within_ms }
    WriteRequest { writer, table, step }
    Staging { run, base, fingerprint, columns, growing, keeps_below, merge }
    Merge { key, checks_key, partition_by, watermark, has_nulls, follows, has_changes } = (Merge::default())
    TableFacts { name, rows, received, described } = (TableFacts::default())
    Written { revision, relations, schemas, folders, pending, recent, last_run } = (Written::default())
    Relation { name, owner, readers, columns, query, storage, stamp, lineage } = (Relation::new(Roll::roll(&mut Dice::new(0)), Roll::roll(&mut Dice::new(0)), Schema::empty().into()))
    RelationQuery { text, tables } = (RelationQuery::default())
    Storage { folder, type_names, partition_by, rules } = (Storage::default())
    ColumnRules { is_required, length, default } = (ColumnRules::default())
    WrittenSchema { source, name, is_bare } = (WrittenSchema::default())
    Folder { source, run, rows, expires_unix_ms } = (Folder::default())
    Changes { seen, relations, schemas, edits } = (Changes::default())
    FolderEdit { staged, base_run, began_unix_ms, has_read, rows, lineage } = (FolderEdit::default())
    PendingCommit { id, run, changes, tag, began_unix_ms, failure } = (PendingCommit::default())
    EndedCommit { id, tag, ended_unix_ms, failure } = (EndedCommit::default())
    Erasure { id, organisation } = (Erasure::default())
    Metadata { descriptions, terms, dashboards }
    Description { name, text, owner, terms }
    GlossaryTerm { name, definition, owner }
    Dashboard { name, title, description, panels }
    Panel { title, sql, chart, width, tables }
    TrialRequest { put, delete, hours }
    Trial { tried, changed, complete, changes }
    TrialChange { query, at_unix_ms, principal, statement, before, after }
    AccessSummary { denial, row_filters, masks, hidden, policies }
    Release { name, level_min, level_max }
    LevelOverview { level, possible, newest, members }
    MemberRelease { id, name, release, ceiling }
    Governance { decided_since, policies, tags, attributes, settings, keys, quotas, audit_heads, bearers, users }
    User { name, principal } = (User::new(String::new(), Roll::roll(&mut Dice(0))))
    Reassignment { issuer, only, except } = (Reassignment::default())
    InputOrigin { table, rules, views } = (InputOrigin::default())
    ApplyRequest { put, delete, is_dry_run } = (ApplyRequest::new(vec![], vec![], false))
    ApplyReport { refusal, applied, warnings } = (ApplyReport::default())
    AppliedResource { id, version, changed, tables } = (AppliedResource::new(ResourceId::Governance, 0, false, 0))
    BearerToken { id, principal, created_by, created_unix_ms, expires_unix_ms, revoked_unix_ms, last_used_unix_ms, is_complete }
    View { name, sql, description, measures, query, materialized, sharing }
    Sharing { owner, delegated_views } = (Sharing::default())
    Problem { kind, severity, subject, message, detail, remedy } = (Problem::default())
    Lifetime { issued_unix_ms, ends_unix_ms } = (Lifetime::default())
    NodeSigns { node_certificate, gateway_certificate, gateway_certificate_error, audit_error, relayed, duplicates } = (NodeSigns::default())
    SealedSecret { id, ciphertext, wrapped_keys, awaited_by } = (SealedSecret::default())
    TablePrivilege { columns, has_row_security, row_rules } = (TablePrivilege::default())
    TableRole { name, has_row_security, row_rules } = (TableRole::new(String::new(), false))
    ViewQuery { text, tables, depth, columns }
    ResourceChange { id, by, at_unix_ms, resource }
    StoredPolicy { text, version, changed_by, changed_unix_ms }
    TagPlace { tables, columns }
    GovernanceSettings { environment, utc_offset_minutes, prices, budgets, weights }
    Prices { statement, row_returned, kib_returned, row_scanned, kib_scanned, source_ms, cpu_ms }
    Budget { organisation, role, agent, rows_max, bytes_max }
    ApiKey {
        id, secret_hash, principal, scopes, networks, created_unix_ms, expires_unix_ms, revoked_unix_ms,
        last_used_unix_ms,
    }
    AuditHead { node, sequence, hash }
    QuotaKey { organisation, agent, period }
    LeaseId { node, incarnation, sequence }
    Lease { amount, spent, granted_unix_ms }
    PeriodUse { start_unix_ms, end_unix_ms, settled, open, starved }
    Quota { limit, current, past, requested }
    QuotaLedger { quotas }
    Rotation { former_ca, new_by_former, former_by_new, until_unix_ms }
    Unreached { since_unix_ms, tries, excluded }
    Registers { changes, values, recent }
    Register { value, version }
    RecentChange { request, sum }
    RegisterRequest { id, after }
    MeshFacts { id, name, ca_certificate, bearer_public_key, founded_unix_ms }
    Member {
        id, uuid, name, address, gateway, labels, outbound_only, voter, status, status_since_unix_ms, public_key,
        allowed, certified_by,
    }
    DesiredRole { count, labels }
    RoleChange { role, node, held }
    SourceSpec { name, kind, options, labels, replicas }
    Source { spec, version }
    Grant { id, public_key, uses_left, expires_unix_ms, allowed }
    JoinTokenInfo { id, uses_left, expires_unix_ms, allowed }
    SessionOptions { delivery, timeout, batch_rows, resumable, search_path, time_zone, distribution, stage_output, dialect, repair, partial_results, skips_cache, skips_rewriting, wide_decimals, trace, resume, described } + own_versions + workspace + write_id + transaction + connection + written_by
    Turns { count, first_us, interval_ns }
    TraceParent { trace, span, is_sampled }
    MeshOverview { node, leader, members }
    MemberOverview { id, name, address, status, voter, roles, link_error }
    KeyInfo {
        id, principal, scopes, networks, created_unix_ms, expires_unix_ms, revoked_unix_ms, last_used_unix_ms,
    }
    WhyRequest { principal, sql, origin, at_unix_ms, claims }
    Explanation { action, verdict, epoch, at_unix_ms, policies, tables, notices }
    TableExplanation { table, filter, masks, hidden, words, source_role, behind_view }
    PolicyWord { policy, mode, deed, about, outcome }
}
