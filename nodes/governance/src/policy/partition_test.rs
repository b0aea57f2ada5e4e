//! A partition shows no more than the tables above it.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field, Schema};
use greylag_protocol::{
    Epoch,
    messages::control::{Action, TableName, Verdict},
    principal::{Principal, PrincipalKind},
    schema::WireSchema,
};

use super::{Catalog, Policy, PolicyEngine, Question, ReferencedTable, RequestContext, TablePattern, Tagging};

const PERMIT: &str = "permit (principal, action, resource);";

/// What becomes of a `SELECT` on `db.parts.leaf`, which may be a partition of `db.main.mid` and `db.main.root`.
fn decide(policies: &[&str], is_partition: bool) -> &'static str {
    let table = TableName { source: "db".into(), schema: "parts".into(), table: "leaf".into() };
    let mut columns = WireSchema::from(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
    if is_partition {
        columns = columns.with_ancestors(&["mid", "root"].map(|name| ["main".to_owned(), name.to_owned()]));
    }
    let tag = Tagging { tag: "secret".into(), tables: TablePattern::parse("db.main.root").unwrap(), columns: None };
    let mut catalog = Catalog::default();
    catalog.add_table(table.clone(), &columns, &[tag]);
    let policies = policies.iter().enumerate().map(|(at, text)| Policy::parse(&format!("p{at}"), text).unwrap());
    let decision = PolicyEngine::new(Epoch(1), policies.collect(), &catalog, BTreeMap::new()).decide(&Question {
        principal: &Principal {
            id: "ada".into(),
            kind: PrincipalKind::Person,
            roles: vec![],
            attributes: BTreeMap::new(),
        },
        action: Action::Select,
        referenced: &[ReferencedTable { table, columns: None }],
        request_context: &RequestContext {
            origin: "flight".into(),
            environment: "test".into(),
            now_unix_ms: 0,
            utc_offset_minutes: 0,
            claims: Default::default(),
        },
    });
    match decision.obligations.first() {
        _ if matches!(decision.verdict, Verdict::Deny { .. }) => "denied",
        Some(obligation) if obligation.filter.is_some() => "filtered",
        Some(obligation) if !obligation.masks.is_empty() => "masked",
        Some(obligation) if !obligation.hidden.is_empty() => "hidden",
        _ => "plain",
    }
}

#[test]
fn forbids_of_every_level_apply() {
    for (forbid, expected) in [
        (r#"forbid (principal, action, resource in Table::"db.main.root");"#, "denied"),
        (r#"forbid (principal, action, resource in Table::"db.main.mid");"#, "denied"),
        (r#"forbid (principal, action, resource in Table::"db.main.other");"#, "plain"),
        (r#"forbid (principal, action, resource) when { context.tables.contains("db.main.root") };"#, "denied"),
        (r#"forbid (principal, action, resource == Column::"db.main.root.k");"#, "hidden"),
        (r#"@tables("db.*.root") forbid (principal, action, resource is Row) when { resource.k > 3 };"#, "filtered"),
        (
            r#"@mask("null") forbid (principal, action == Action::"select", resource is Column in Tag::"secret");"#,
            "masked",
        ),
    ] {
        assert_eq!(
            (decide(&[PERMIT, forbid], true), decide(&[PERMIT, forbid], false)),
            (expected, "plain"),
            "{forbid}"
        );
    }
    assert_eq!(decide(&[PERMIT, r#"forbid (principal, action, resource in Table::"db.parts.leaf");"#], true), "denied");
}

#[test]
fn only_permits_of_the_root_apply() {
    for (permit, partition, table) in [
        (r#"permit (principal, action, resource in Table::"db.main.root");"#, "plain", "denied"),
        (r#"permit (principal, action, resource in Schema::"db.parts");"#, "denied", "plain"),
        (r#"permit (principal, action, resource) unless { resource in Table::"db.main.root" };"#, "denied", "plain"),
    ] {
        assert_eq!((decide(&[permit], true), decide(&[permit], false)), (partition, table), "{permit}");
    }
}
