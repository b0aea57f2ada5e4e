//! Combines the evaluations of all policies into one decision, and reports how policies in mode `warn` or `log` would
//! have changed it.
//!
//! It does not call Cedar.

use std::{cmp::Reverse, collections::BTreeSet};

use cedar_policy::Effect;
use greylag_protocol::{
    messages::control::{Action, Verdict},
    obligation::{ColumnMask, HiddenColumn, Mask, MaskRule, Notice, NoticeMode, TableObligation},
};

use super::{
    aliases::list_meant_names,
    catalog::TableFacts,
    condition::{Shared, and, constant, not, or},
    engine::{PolicyDecision, PolicyEngine, Question, ReferencedTable, SubjectTo, TableEvaluations},
    evaluation::{Evaluation, Outcome},
    mask,
    stored::{Mode, Policy},
    vocabulary::action_name,
};

pub fn permit() -> PolicyDecision {
    PolicyDecision { verdict: Verdict::Permit, obligations: vec![], policies: vec![], notices: vec![] }
}

pub fn deny(reason: String, policies: Vec<String>) -> PolicyDecision {
    PolicyDecision { verdict: Verdict::Deny { reason }, obligations: vec![], policies, notices: vec![] }
}

/// The decision of the enforced policies, with notices of what the others would have changed.
pub fn rule(engine: &PolicyEngine, question: &Question<'_>, evaluations: &[TableEvaluations<'_>]) -> PolicyDecision {
    let ruled = |upto| rule_upto(engine, question, evaluations, upto);
    let mut decision = ruled(Mode::Enforce);
    let mut before = decision.clone();
    for (mode, notice) in [(Mode::Warn, NoticeMode::Warn), (Mode::Log, NoticeMode::Log)] {
        let policies = holding(engine, evaluations, mode);
        if policies.is_empty() {
            continue;
        }
        let after = ruled(mode);
        let changes = changes(&before, &after);
        if !changes.is_empty() {
            decision.notices.push(Notice { mode: notice, policies, change: changes.join("; ") });
        }
        before = after;
    }
    decision
}

/// Ids of the policies of this mode that have an effect here.
fn holding(engine: &PolicyEngine, evaluations: &[TableEvaluations<'_>], mode: Mode) -> Vec<String> {
    let all = evaluations
        .iter()
        .flat_map(|t| t.rows.iter().chain(t.explain.iter().flatten()).chain(t.columns.values().flatten()));
    let says = |outcome: &Outcome| outcome.may_hold() || matches!(outcome, Outcome::Unusable(_));
    let ids = all.filter(|f| says(&f.outcome)).filter_map(|f| engine.policies().get(f.policy));
    ids.filter(|p| p.mode == mode).map(|p| p.id.clone()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Selects the evaluations of policies up to a mode.
struct Counted<'a> {
    engine: &'a PolicyEngine,
    upto: Mode,
}

impl<'a> Counted<'a> {
    fn of(&self, evaluations: &'a [Evaluation]) -> impl Iterator<Item = (&'a Policy, &'a Outcome)> {
        let (engine, upto) = (self.engine, self.upto);
        evaluations
            .iter()
            .filter_map(move |f| Some((engine.policies().get(f.policy)?, &f.outcome)))
            .filter(move |(policy, _)| policy.mode <= upto)
    }
}

fn rule_upto(
    engine: &PolicyEngine,
    question: &Question<'_>,
    evaluations: &[TableEvaluations<'_>],
    upto: Mode,
) -> PolicyDecision {
    let counted = Counted { engine, upto };
    let mut decision = permit();
    let mut policies = BTreeSet::new();
    for (at, table) in evaluations.iter().enumerate() {
        match of_table(&counted, question, question.referenced.get(at), table) {
            Ok(obligation) => {
                policies.extend(obligation.policies.iter().cloned());
                let masks = obligation.masks.iter().flat_map(|m| &m.rules).flat_map(|rule| &rule.policies);
                policies.extend(masks.chain(obligation.hidden.iter().flat_map(|h| &h.policies)).cloned());
                if obligation.filter.is_some() || !obligation.masks.is_empty() || !obligation.hidden.is_empty() {
                    decision.obligations.push(obligation);
                }
            }
            Err(denial) => return *denial,
        }
    }
    decision.obligations.sort_by(|a, b| a.table.cmp(&b.table));
    decision.policies = policies.into_iter().collect();
    decision
}

/// The obligation for one table, even if it is empty; or the denial.
fn of_table(
    counted: &Counted<'_>,
    question: &Question<'_>,
    referenced: Option<&ReferencedTable>,
    found: &TableEvaluations<'_>,
) -> Result<TableObligation, Box<PolicyDecision>> {
    let table = &found.rules.facts.name;
    let what = match referenced {
        Some(_) => format!("{} `{table}`", action_name(question.action)),
        None => action_name(question.action).to_owned(),
    };
    let all = found.rows.iter().chain(found.explain.iter().flatten()).chain(found.columns.values().flatten());
    for evaluation in all {
        if let (Some(policy), Outcome::Unusable(why)) =
            (counted.engine.policies().get(evaluation.policy), &evaluation.outcome)
            && policy.mode <= counted.upto
        {
            let reason = format!("policy `{}` cannot be applied to `{table}`: {why}", policy.id);
            return Err(Box::new(deny(reason, vec![policy.id.clone()])));
        }
    }
    let needs_permit = found.rules.subject_to != SubjectTo::ForbidsThatNameIt;
    let (passes, mut policies) = admitted(counted, question, &what, &found.rows, needs_permit)?;
    if let Some(explain) = &found.explain {
        policies.extend(admitted(counted, question, &what, explain, needs_permit)?.1);
        policies.sort();
        policies.dedup();
    }
    let filter = match passes.as_constant() {
        Some(true) => None,
        _ => match passes.to_filter(&found.rules.facts) {
            Some(filter) => Some(filter),
            None => {
                return Err(Box::new(deny(format!("the row filter of `{table}` exceeds its limits"), policies)));
            }
        },
    };
    let hidden = hidden(counted, found);
    if let Some((hidden, columns)) = hidden.first().zip(referenced.and_then(|t| t.columns.as_ref()))
        && columns.contains(&hidden.column)
    {
        let reason =
            format!("policy `{}` forbids column `{}` of `{table}`", hidden.policies.join("`, `"), hidden.column);
        return Err(Box::new(deny(reason, hidden.policies.clone())));
    }
    let masks = match question.action {
        Action::Select | Action::Explain => masks(counted, referenced, found),
        Action::Describe | Action::Manage => vec![],
    };
    Ok(TableObligation { table: table.clone(), filter, masks, hidden, policies })
}

/// Which rows are permitted and not forbidden, and by which policies; the denial if no row can be.
fn admitted(
    counted: &Counted<'_>,
    question: &Question<'_>,
    what: &str,
    evaluations: &[Evaluation],
    needs_permit: bool,
) -> Result<(Shared, Vec<String>), Box<PolicyDecision>> {
    let plain = || counted.of(evaluations).filter(|(p, o)| p.mask.is_none() && o.may_hold());
    let of = |effect| plain().filter(move |(p, _)| p.effect == effect);
    let ids = |effect| of(effect).map(|(p, _)| p.id.clone()).collect::<Vec<String>>();
    let permits = if needs_permit { or(of(Effect::Permit).map(|(_, o)| o.when())) } else { constant(true) };
    let forbids = or(of(Effect::Forbid).map(|(_, o)| o.when()));
    let principal = &question.principal.id;
    if forbids.as_constant() == Some(true) {
        let for_all = of(Effect::Forbid).filter(|(_, o)| o.when().as_constant() == Some(true));
        let ids: Vec<String> = for_all.map(|(p, _)| p.id.clone()).collect();
        return Err(Box::new(deny(format!("policy `{}` forbids `{principal}` to {what}", ids.join("`, `")), ids)));
    }
    if permits.as_constant() == Some(false) {
        return Err(Box::new(deny(format!("no policy permits `{principal}` to {what}"), vec![])));
    }
    let mut policies = ids(Effect::Permit);
    policies.extend(ids(Effect::Forbid));
    policies.sort();
    Ok((and([permits, not(forbids)]), policies))
}

/// Columns hidden by a forbid without a mask.
fn hidden(counted: &Counted<'_>, found: &TableEvaluations<'_>) -> Vec<HiddenColumn> {
    let mut hidden = Vec::new();
    for (column, evaluations) in &found.columns {
        let forbids =
            counted.of(evaluations).filter(|(p, o)| p.effect == Effect::Forbid && p.mask.is_none() && o.may_hold());
        let policies: Vec<String> = forbids.map(|(p, _)| p.id.clone()).collect();
        if !policies.is_empty() {
            hidden.push(HiddenColumn { column: column.clone(), policies });
        }
    }
    hidden
}

fn masks(counted: &Counted<'_>, referenced: Option<&ReferencedTable>, found: &TableEvaluations<'_>) -> Vec<ColumnMask> {
    let mut masks = Vec::new();
    let requested = referenced.and_then(|t| t.columns.as_ref());
    for column in
        found.rules.facts.columns.iter().filter(|c| requested.is_none_or(|requested| requested.contains(&c.name)))
    {
        let of_column = found.columns.get(&column.name).map(|f| counted.of(f)).into_iter().flatten();
        let of_rows = counted.of(&found.rows).filter(|(policy, _)| {
            list_meant_names(&found.rules.facts.name, column, &policy.text).any(|name| policy.names_column(name))
        });
        let mut requested: Vec<(Mask, Shared, &str)> = of_column
            .chain(of_rows)
            .filter(|(_, outcome)| outcome.may_hold())
            .filter_map(|(p, o)| Some((mask::fitting(p.mask.as_ref()?, column), o.when(), p.id.as_str())))
            .collect();
        requested.sort_by_key(|(mask, _, id)| (Reverse(mask.strength()), *id));
        let rules = mask_rules(&found.rules.facts, requested);
        if !rules.is_empty() {
            masks.push(ColumnMask { column: column.name.clone(), rules });
        }
    }
    masks.sort_by(|a, b| a.column.cmp(&b.column));
    masks
}

/// One rule for each mask, strongest first, and none after one that always applies.
fn mask_rules(table: &TableFacts, requested: Vec<(Mask, Shared, &str)>) -> Vec<MaskRule> {
    let mut rules: Vec<(Mask, Shared, Vec<String>)> = Vec::new();
    for (mask, when, id) in requested {
        match rules.last_mut() {
            Some((last, whens, ids)) if *last == mask => {
                *whens = or([whens.clone(), when]);
                ids.push(id.to_owned());
            }
            Some((_, whens, _)) if whens.as_constant() == Some(true) => break,
            _ => rules.push((mask, when, vec![id.to_owned()])),
        }
    }
    rules
        .into_iter()
        .map(|(mask, when, policies)| {
            // If the condition is too large to write out, every row is masked: the stricter choice.
            let when = when.as_constant().is_none().then(|| when.to_filter(table)).flatten();
            MaskRule { mask, when, policies }
        })
        .collect()
}

/// Describes how two decisions differ.
fn changes(before: &PolicyDecision, after: &PolicyDecision) -> Vec<String> {
    match (&before.verdict, &after.verdict) {
        (Verdict::Permit, Verdict::Deny { reason }) => return vec![format!("it would be denied: {reason}")],
        (Verdict::Deny { .. }, Verdict::Permit) => return vec!["it would be permitted".into()],
        (Verdict::Deny { .. }, Verdict::Deny { .. }) => return vec![],
        (Verdict::Permit, Verdict::Permit) => {}
    }
    let mut changes = Vec::new();
    let tables: BTreeSet<_> = before.obligations.iter().chain(&after.obligations).map(|o| &o.table).collect();
    for table in tables {
        let of = |decision: &'_ PolicyDecision| decision.obligations.iter().find(|o| o.table == *table).cloned();
        let (was, is) = (of(before), of(after));
        if was.as_ref().and_then(|o| o.filter.as_ref()) != is.as_ref().and_then(|o| o.filter.as_ref()) {
            changes.push(format!("other rows of `{table}` would be seen"));
        }
        let masks = |o: &Option<TableObligation>| o.as_ref().map(|o| o.masks.clone()).unwrap_or_default();
        let (was_masked, is_masked) = (masks(&was), masks(&is));
        let find_former = |mask: &ColumnMask| was_masked.binary_search_by(|old| old.column.cmp(&mask.column)).ok();
        for mask in is_masked.iter().filter(|mask| find_former(mask).is_none_or(|at| was_masked[at] != **mask)) {
            let shown = mask.rules.first().map(|rule| rule.mask.to_string()).unwrap_or_default();
            changes.push(format!("column `{}` of `{table}` would be masked ({shown})", mask.column));
        }
        let hides = |o: &Option<TableObligation>| o.as_ref().map(|o| o.hidden.clone()).unwrap_or_default();
        let (was_hidden, is_hidden) = (hides(&was), hides(&is));
        for hidden in is_hidden.iter().filter(|h| was_hidden.binary_search_by(|old| old.column.cmp(&h.column)).is_err())
        {
            changes.push(format!("column `{}` of `{table}` would be hidden", hidden.column));
        }
    }
    changes
}
