//! Pushes down joins within one source. Only joins in which each row of one side matches at most one row of the other,
//! by keys that the source declares as unique: such a join cannot multiply the transferred rows, and the source has an
//! index for it.
//!
//! Supports inner joins, left joins, and semi-joins by one key (as `IN (SELECT ...)`). Anti joins are never pushed
//! down: with NULLs, `NOT IN` and `NOT EXISTS` differ depending on the plan, and a mistake would go unnoticed.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{JoinType, NullEquality, Result},
    logical_expr::{Expr, Join, utils::split_conjunction},
};

use super::{
    capability::Agreement,
    convert::{self, BaseColumn, Operand, compare_columns, operand},
    estimate::{SEMI_SELECTIVITY, join_pays, joined_rows},
    find_capabilities,
    ir::{BinaryOp, JoinItem, JoinKind, OutputColumn, Scalar},
    remote_plan::RemotePlan,
    rule::{JoinMode, is_movable},
};

/// Most tables of one `SELECT`: MySQL allows 61, SQLite 64.
const TABLES_MAX: usize = 60;

/// Combines both sides into one remote plan, if the source supports the join and it is worth it.
pub(crate) fn absorb(join: &Join, left: &RemotePlan, right: &RemotePlan, mode: JoinMode) -> Result<Option<RemotePlan>> {
    let same = left.source.source == right.source.source;
    let plain = join.null_equality == NullEquality::NullEqualsNothing && !join.null_aware;
    if !same || !plain || !left.is_rows() || !right.is_rows() || join.on.is_empty() {
        return Ok(None);
    }
    let conditions = left.pushed.len() + right.pushed.len();
    if left.tables() + right.tables() > TABLES_MAX || conditions > convert::PARTS_MAX {
        return Ok(None);
    }
    let Some(keys) = Keys::of(join, left, right)? else { return Ok(None) };
    match join.join_type {
        JoinType::Inner => inner(join, left, right, &keys, mode),
        JoinType::Left if mode == JoinMode::Always => left_outer(join, left, right, &keys),
        JoinType::LeftSemi => Ok(semi(join, left, right, &keys.left, &keys.right)),
        JoinType::RightSemi => Ok(semi(join, right, left, &keys.right, &keys.left)),
        _ => Ok(None),
    }
}

/// Pairs of key columns whose equality is the same in both engines.
struct Keys {
    left: Vec<BaseColumn>,
    right: Vec<BaseColumn>,
    on: Vec<Scalar>,
}

impl Keys {
    fn of(join: &Join, left: &RemotePlan, right: &RemotePlan) -> Result<Option<Self>> {
        let mut keys = Self { left: Vec::new(), right: Vec::new(), on: Vec::new() };
        for (l, r) in &join.on {
            let (l, r) = (left.to_base(l)?, right.to_base(r)?);
            let (Some(Operand::Column(l)), Some(Operand::Column(r))) =
                (operand(left.scope(), &l), operand(right.scope(), &r))
            else {
                return Ok(None);
            };
            let dialect = left.source.dialect;
            if !find_capabilities(dialect).groups_alike(l.traits) || !find_capabilities(dialect).groups_alike(r.traits)
            {
                return Ok(None);
            }
            if !find_capabilities(dialect).indexes_join_key(l.field.data_type()) {
                return Ok(None);
            }
            let Some(equal) = compare_columns(l, BinaryOp::Eq, r).and_then(|form| form.exact) else {
                return Ok(None);
            };
            keys.on.push(equal);
            keys.left.push(l.clone());
            keys.right.push(r.clone());
        }
        Ok(Some(keys))
    }
}

/// Whether no two rows are equal in these columns.
fn is_unique(remote_plan: &RemotePlan, keys: &[BaseColumn]) -> bool {
    let columns: BTreeSet<(u32, String)> = keys
        .iter()
        .filter_map(|key| match &key.scalar {
            Scalar::Column { table, name } => Some((*table, name.clone())),
            _ => None,
        })
        .collect();
    remote_plan.unique.iter().any(|unique| unique.is_subset(&columns))
}

fn inner(
    join: &Join,
    left: &RemotePlan,
    right: &RemotePlan,
    keys: &Keys,
    mode: JoinMode,
) -> Result<Option<RemotePlan>> {
    let (right_unique, left_unique) = (is_unique(right, &keys.right), is_unique(left, &keys.left));
    let (many, one) = match (right_unique, left_unique) {
        (true, _) => (left, right),
        (false, true) => (right, left),
        (false, false) => return Ok(None),
    };
    if mode == JoinMode::IfItPays && !join_pays(many, one) {
        return Ok(None);
    }
    // At least one side must be a single table, which is joined to the other.
    let (trunk, branch) = match (left.joins.is_empty(), right.joins.is_empty()) {
        (_, true) => (left, right),
        (true, false) => (right, left),
        (false, false) => return Ok(None),
    };
    let mut remote_plan = trunk.clone();
    remote_plan.joins.push(JoinItem { kind: JoinKind::Inner, table: branch.from.clone(), on: keys.on.clone() });
    remote_plan.pushed.extend(branch.pushed.iter().cloned());
    remote_plan.semi.extend(branch.semi.iter().cloned());
    remote_plan.residual.extend(branch.residual.iter().cloned());
    remote_plan.base.extend(branch.base.iter().cloned());
    remote_plan.definitions.extend(branch.definitions.iter().cloned());
    remote_plan.output = left.output.iter().chain(&right.output).cloned().collect();
    remote_plan.schema = Arc::clone(&join.schema);
    remote_plan.unique = many.unique.clone();
    if right_unique && left_unique {
        remote_plan.unique.extend(one.unique.iter().cloned());
    }
    remote_plan.rows = joined_rows(many, one);
    remote_plan.rows_whole = many.rows_whole;
    for condition in join.filter.iter().flat_map(split_conjunction) {
        let condition = remote_plan.to_base(condition)?;
        if is_movable(&condition)? {
            remote_plan.add_condition(condition)
        } else {
            remote_plan.residual.push(condition)
        }
    }
    Ok(Some(remote_plan))
}

fn left_outer(join: &Join, left: &RemotePlan, right: &RemotePlan, keys: &Keys) -> Result<Option<RemotePlan>> {
    let single = right.joins.is_empty() && right.semi.is_empty();
    if !single || !right.is_exact() || !is_unique(right, &keys.right) {
        return Ok(None);
    }
    let mut remote_plan = left.clone();
    let nullable = right
        .base
        .iter()
        .map(|base| BaseColumn { field: Arc::new(base.field.as_ref().clone().with_nullable(true)), ..base.clone() });
    remote_plan.base.extend(nullable);
    remote_plan.definitions.extend(right.definitions.iter().cloned());
    remote_plan.output = left.output.iter().chain(&right.output).cloned().collect();
    remote_plan.schema = Arc::clone(&join.schema);
    // A computed column of the right side is NULL for rows without a match, even if its expression returns a value for
    // NULLs.
    if right.output.iter().any(|expr| !matches!(expr, Expr::Column(_))) {
        return Ok(None);
    }
    let mut on = keys.on.clone();
    on.extend(right.pushed.iter().filter_map(|pushed| pushed.form.exact.clone()));
    for condition in join.filter.iter().flat_map(split_conjunction) {
        let condition = remote_plan.to_base(condition)?;
        let exact = match is_movable(&condition)? {
            true => convert::condition(remote_plan.scope(), &condition).and_then(|form| form.exact),
            false => None,
        };
        match exact {
            Some(exact) => on.push(exact),
            None => return Ok(None),
        }
    }
    remote_plan.joins.push(JoinItem { kind: JoinKind::Left, table: right.from.clone(), on });
    Ok(Some(remote_plan))
}

/// Keeps the rows of `kept` whose key occurs in `other`.
fn semi(
    join: &Join,
    kept: &RemotePlan,
    other: &RemotePlan,
    kept_keys: &[BaseColumn],
    other_keys: &[BaseColumn],
) -> Option<RemotePlan> {
    let ([needle], [key]) = (kept_keys, other_keys) else { return None };
    let native = [needle, key].iter().all(|key| key.traits.agreement == Agreement::Native);
    if join.filter.is_some() || !native || !other.is_exact() {
        return None;
    }
    // Uses the exact conditions: nothing above can check the rows inside the sub-query.
    let mut select = other.select(vec![OutputColumn { scalar: key.scalar.clone(), name: key.column.name.clone() }]);
    let exact = other.pushed.iter().filter_map(|pushed| pushed.form.exact.clone());
    select.filters = exact.chain(other.semi.iter().cloned()).collect();
    let mut remote_plan = kept.clone();
    remote_plan.semi.push(Scalar::InSelect {
        needle: Box::new(needle.scalar.clone()),
        select: Box::new(select),
        negated: false,
    });
    remote_plan.definitions.extend(other.definitions.iter().cloned());
    remote_plan.scale_rows(SEMI_SELECTIVITY);
    Some(remote_plan)
}
