//! Policies and tags that c2e87b9 has stored keep their effect.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field, Schema};
use greylag_protocol::{
    Epoch, ErrorCode,
    claims::Claims,
    messages::control::{Action, TableName, Verdict},
    principal::{Principal, PrincipalKind},
    state::TagPlace,
};

use crate::policy::{Catalog, Policy, PolicyEngine, Question, ReferencedTable, RequestContext, Tagging};

const PERMIT: &str = "permit (principal, action, resource);";
/// The last two had one name, `db.shop.eu.prices`.
const TABLES: [[&str; 2]; 3] = [["main", "people"], ["shop", "eu.prices"], ["shop.eu", "prices"]];

fn name_table([schema, table]: [&str; 2]) -> TableName {
    TableName { source: "db".into(), schema: schema.into(), table: table.into() }
}

/// The tag `secret` is on the tables that match `db.shop.eu.*`.
fn build_engine(policies: &[&str]) -> PolicyEngine {
    let fields = ["k", "address.zip", "a,b"].map(|name| Field::new(name, DataType::Int64, false));
    let tags = Tagging::of("secret", &[TagPlace { tables: "db.shop.eu.*".into(), columns: None }]);
    let mut catalog = Catalog::default();
    for table in TABLES {
        catalog.add_table(name_table(table), &Schema::new(fields.to_vec()).into(), &tags);
    }
    let policies = policies.iter().enumerate().map(|(at, text)| Policy::parse_stored(&format!("p{at}"), text).unwrap());
    PolicyEngine::new(Epoch(1), policies.collect(), &catalog, BTreeMap::new())
}

/// What becomes of a `SELECT` on each table.
fn decide(policies: &[&str], attributes: &[(&str, &str)], claims: Claims) -> [String; 3] {
    let attributes = attributes.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let principal = &Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec![], attributes };
    let (origin, environment) = ("flight".into(), "test".into());
    let request_context = &RequestContext { origin, environment, now_unix_ms: 0, utc_offset_minutes: 0, claims };
    let engine = build_engine(policies);
    TABLES.map(|table| {
        let referenced = &[ReferencedTable { table: name_table(table), columns: None }];
        let decision = engine.decide(&Question { principal, action: Action::Select, referenced, request_context });
        match (&decision.verdict, decision.obligations.first()) {
            (Verdict::Deny { reason }, _) if reason.contains("is ambiguous") => "ambiguous".into(),
            (Verdict::Deny { .. }, _) => "denied".into(),
            (_, Some(obligation)) => obligation.hidden.iter().map(|hidden| hidden.column.as_str()).collect(),
            (_, None) => "all".into(),
        }
    })
}

#[test]
fn unquoted_names_mean_what_they_meant_or_deny_the_table_in_doubt() {
    let forbid = |scope: &str| format!("forbid (principal, action, {scope});");
    for (policy, expected) in [
        (forbid(r#"resource == Column::"db.main.people.address.zip""#), ["address.zip", "all", "all"]),
        (forbid(r#"resource == Column::"db.main.people.a,b""#), ["a,b", "all", "all"]),
        (forbid(r#"resource in Schema::"db.shop.eu""#), ["all", "all", "denied"]),
        (forbid(r#"resource in Table::"db.shop.eu.prices""#), ["all", "denied", "ambiguous"]),
        (forbid(r#"resource == Column::"db.shop.eu.prices.k""#), ["all", "ambiguous", "ambiguous"]),
        (forbid(r#"resource in Table::"db.people""#), ["all", "all", "all"]),
        (
            r#"forbid (principal, action, resource) unless { resource in Table::"db.shop.eu.prices" };"#.into(),
            ["denied", "all", "ambiguous"],
        ),
        (r#"forbid (principal == User::"bob", action, resource in Table::"db.shop.eu.prices");"#.into(), ["all"; 3]),
        (format!(r#"@tables("db.shop.eu.*") {}"#, forbid("resource")), ["all", "denied", "all"]),
    ] {
        assert_eq!(decide(&[PERMIT, &policy], &[], Claims::default()), expected, "{policy}");
        assert_eq!(Policy::parse("new", &policy).unwrap_err().code, ErrorCode::InvalidPolicy, "{policy}");
    }
    let tagged = forbid(r#"resource in Tag::"secret""#);
    assert_eq!(decide(&[PERMIT, &tagged], &[], Claims::default()), ["all", "denied", "all"]);
}

#[test]
fn a_permit_opens_one_table_and_its_problem_says_what_to_write() {
    let permit = r#"permit (principal, action, resource in Table::"db.shop.eu.prices");"#;
    assert_eq!(decide(&[permit], &[], Claims::default()), ["denied", "all", "ambiguous"]);
    let engine = build_engine(&[permit]);
    let problem = engine.check(&engine.policies()[0]).unwrap_err();
    assert!(problem.message.ends_with(r#"write "db.\"shop.eu\".prices""#), "{problem}");
}

#[test]
fn the_context_has_the_framework_of_the_credential_and_not_of_a_claim() {
    let when = r#"(principal, action, resource) when { context has framework && context.framework == "langgraph" };"#;
    let (forbid, permit) = (format!("forbid {when}"), format!("permit {when}"));
    for (framework, forbidden, permitted) in [("langgraph", "denied", "all"), ("other", "all", "denied")] {
        assert_eq!(decide(&[PERMIT, &forbid], &[("framework", framework)], Claims::default())[0], forbidden);
        assert_eq!(decide(&[&permit], &[("framework", framework)], Claims::default())[0], permitted);
    }
    let claims = Claims { framework: Some("langgraph".into()), ..Claims::default() };
    assert_eq!(decide(&[&permit], &[], claims)[0], "denied");
}
