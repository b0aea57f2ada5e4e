//! Judges one test case: the decision, the visible rows, and how they differ from what was expected. Pure.
//!
//! Rows and values come from the definitions that the query engine's own filters and masks are tested against:
//! `RowFilter::passes` and `governance::policy::mask::apply`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use greylag_governance::policy::{PolicyDecision, Question, ReferencedTable, RequestContext, TableFacts, mask};
use greylag_protocol::{
    messages::control::{TableName, Verdict},
    obligation::TableObligation,
};
use serde_json::Value;

use super::{
    document::{Case, Expect},
    setup::{Row, Setup, table_name},
    value,
};

/// Default time of a case: a Monday at noon.
const AT: &str = "2026-01-05T12:00";
/// Default origin of a case.
const ORIGIN: &str = "flight";
/// Makes equal values equal under `hash`; the mesh has its own salt.
const SALT: &[u8] = b"greylag policy test";

/// The result of a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    pub name: String,
    /// Ids of the policies that determined the decision.
    pub policies: Vec<String>,
    /// Differences from what was expected; empty if the case passed.
    pub differences: Vec<String>,
}

/// Judges a case. Returns an error if the case itself is invalid, such as an unknown principal or a malformed time.
pub fn judge(setup: &Setup, case: &Case) -> anyhow::Result<Outcome> {
    let principal = setup.principals.get(&case.principal);
    let principal = principal.with_context(|| format!("there is no principal `{}`", case.principal))?;
    let referenced = referenced(setup, case)?;
    let (offset, at) = (setup.settings.utc_offset_minutes, case.at.as_deref().unwrap_or(AT));
    let now_unix_ms = value::instant(at, offset).with_context(|| format!("`{at}` is not a time"))?;
    let request_context = RequestContext {
        origin: case.origin.clone().unwrap_or_else(|| ORIGIN.into()),
        environment: setup.settings.environment.clone(),
        now_unix_ms,
        utc_offset_minutes: offset,
        claims: case.claimed.clone(),
    };
    let question =
        Question { principal, action: case.action.into(), referenced: &referenced, request_context: &request_context };
    let decision = setup.engine.decide(&question);
    let mut differences = Vec::new();
    verdict(case, &decision, &mut differences);
    named("decided by", case.by.as_ref(), decision.policies.iter().cloned().collect(), &mut differences);
    let noticed = decision.notices.iter().flat_map(|notice| notice.policies.iter().cloned()).collect();
    named("notices of", case.notices.as_ref(), noticed, &mut differences);
    if decision.verdict == Verdict::Permit {
        let mut referenced: BTreeSet<TableName> = referenced.into_iter().map(|referenced| referenced.table).collect();
        for (table, expected) in &case.sees {
            sees(setup, &decision, &known(&mut referenced, table)?, expected, &mut differences)?;
        }
        for (table, expected) in &case.hidden {
            let table = known(&mut referenced, table)?;
            let hidden = obligation(&decision, &table).map(|o| o.hidden.iter().map(|h| h.column.clone()).collect());
            let what = format!("hidden of {table}");
            named(&what, Some(expected), hidden.unwrap_or_default(), &mut differences);
        }
    }
    Ok(Outcome { name: case.name.clone(), policies: decision.policies, differences })
}

fn referenced(setup: &Setup, case: &Case) -> anyhow::Result<Vec<ReferencedTable>> {
    let mut all: BTreeMap<TableName, Option<BTreeSet<String>>> = BTreeMap::new();
    for table in &case.tables {
        all.insert(table_name(table)?, None);
    }
    for (table, columns) in &case.reads {
        let name = table_name(table)?;
        let facts = setup.tables.get(&name).map(|(facts, _)| facts);
        if let Some(unknown) = columns.iter().find(|c| facts.is_some_and(|facts| facts.column(c).is_none())) {
            bail!("table `{table}` has no column `{unknown}`");
        }
        all.insert(name, Some(columns.iter().cloned().collect()));
    }
    if let Some(unknown) = all.keys().find(|name| !setup.tables.contains_key(name)) {
        bail!("table `{unknown}` is not among `tables`");
    }
    Ok(all.into_iter().map(|(table, columns)| ReferencedTable { table, columns }).collect())
}

/// A table of an expectation, which must be one that the case references.
fn known(referenced: &mut BTreeSet<TableName>, text: &str) -> anyhow::Result<TableName> {
    let name = table_name(text)?;
    if !referenced.contains(&name) {
        bail!("there is an expectation for `{text}`, which the case does not reference");
    }
    Ok(name)
}

fn verdict(case: &Case, decision: &PolicyDecision, differences: &mut Vec<String>) {
    match (&decision.verdict, case.expect) {
        (Verdict::Permit, Expect::Permit) => {}
        (Verdict::Permit, Expect::Deny) => differences.push("expected deny, got permit".into()),
        (Verdict::Deny { reason }, Expect::Permit) => differences.push(format!("expected permit, got deny: {reason}")),
        (Verdict::Deny { reason }, Expect::Deny) => {
            if let Some(part) = case.reason.as_ref().filter(|part| !reason.contains(part.as_str())) {
                differences.push(format!("expected a reason with `{part}`, got: {reason}"));
            }
        }
    }
}

/// Compares two sets of names, which must be equal.
fn named(what: &str, expected: Option<&Vec<String>>, got: BTreeSet<String>, differences: &mut Vec<String>) {
    let Some(expected) = expected else { return };
    let expected: BTreeSet<String> = expected.iter().cloned().collect();
    differences.extend(expected.difference(&got).map(|name| format!("- {what}: {name}")));
    differences.extend(got.difference(&expected).map(|name| format!("+ {what}: {name}")));
}

fn obligation<'a>(decision: &'a PolicyDecision, table: &TableName) -> Option<&'a TableObligation> {
    decision.obligations.iter().find(|obligation| obligation.table == *table)
}

/// Compares the visible rows. Only the columns named in the expected row are compared.
fn sees(
    setup: &Setup,
    decision: &PolicyDecision,
    table: &TableName,
    expected: &[BTreeMap<String, Value>],
    differences: &mut Vec<String>,
) -> anyhow::Result<()> {
    let (facts, rows) = setup.tables.get(table).context("the table is missing")?;
    let seen = seen(facts, rows, obligation(decision, table));
    let named: BTreeSet<&String> = expected.iter().flat_map(BTreeMap::keys).collect();
    if let Some(unknown) = named.iter().find(|column| facts.column(column).is_none()) {
        bail!("table `{table}` has no column `{unknown}`");
    }
    for at in 0..seen.len().max(expected.len()) {
        let desired = expected.get(at).map(|row| desired(facts, row)).transpose()?;
        let got = seen.get(at);
        let same = match (&desired, got) {
            (Some(desired), Some(got)) => desired.iter().all(|(column, value)| got[*column] == *value),
            _ => false,
        };
        if !same {
            let columns: Vec<usize> = match &desired {
                Some(desired) => desired.iter().map(|(column, _)| *column).collect(),
                None => (0..facts.columns.len()).collect(),
            };
            let shown = |row: &dyn Fn(usize) -> String| {
                let cells = columns.iter().map(|c| format!("{}: {}", facts.columns[*c].name, row(*c)));
                cells.collect::<Vec<_>>().join(", ")
            };
            if let Some(desired) = &desired {
                let value = |column| desired.iter().find(|(c, _)| *c == column).and_then(|(_, value)| value.as_ref());
                differences.push(format!("- {table} row {}: {}", at + 1, shown(&|c| value::show(value(c)))));
            }
            if let Some(got) = got {
                differences.push(format!("+ {table} row {}: {}", at + 1, shown(&|c| value::show(got[c].as_ref()))));
            }
        }
    }
    Ok(())
}

type Wanted = Vec<(usize, Option<greylag_protocol::filter::FilterValue>)>;

fn desired(facts: &TableFacts, row: &BTreeMap<String, Value>) -> anyhow::Result<Wanted> {
    let columns =
        facts.columns.iter().enumerate().filter_map(|(at, column)| Some((at, column, row.get(&column.name)?)));
    columns
        .map(|(at, column, given)| {
            Ok((at, value::read(column.kind, given).with_context(|| format!("expected `{}`", column.name))?))
        })
        .collect()
}

/// The rows that pass the filter, with masked values. Filters and the conditions of masks are applied to the original
/// values.
fn seen(facts: &TableFacts, rows: &[Row], obligation: Option<&TableObligation>) -> Vec<Row> {
    let Some(obligation) = obligation else { return rows.to_vec() };
    let position = |name: &str| facts.columns.iter().position(|column| column.name == name);
    let mut seen = Vec::new();
    for row in rows {
        let value = |name: &str| position(name).and_then(|at| row.get(at)).cloned().flatten();
        if obligation.filter.as_ref().is_some_and(|filter| !filter.passes(&value)) {
            continue;
        }
        let mut shown = row.clone();
        for masked in &obligation.masks {
            let rule = masked.rules.iter().find(|rule| rule.when.as_ref().is_none_or(|when| when.passes(&value)));
            if let (Some(rule), Some(at)) = (rule, position(&masked.column)) {
                shown[at] = mask::apply(&rule.mask, value(&masked.column), SALT);
            }
        }
        // Hidden columns cannot be read, so no value of theirs can be expected.
        for at in obligation.hidden.iter().filter_map(|hidden| position(&hidden.column)) {
            shown[at] = None;
        }
        seen.push(shown);
    }
    seen
}
