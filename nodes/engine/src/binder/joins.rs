//! Binds joins, and the commas of FROM.
//!
//! The plan knows no USING. Its columns are compared by an ordinary condition, and the merged column is an expression in
//! the namespace, beside the columns of both sides:
//!
//! ```text
//! SELECT *, a.k FROM a FULL JOIN b USING (k)
//! SELECT coalesce(a.k, b.k) AS k, a.x, b.y, a.k FROM a FULL JOIN b ON a.k = b.k
//! ```

use std::{collections::HashSet, rc::Rc, sync::Arc};

use datafusion::{
    common::{JoinConstraint as PlannedConstraint, JoinType, NullEquality, Result},
    logical_expr::{Expr, Join as PlannedJoin, LogicalPlan, SubqueryAlias, cast, lit},
    sql::sqlparser::ast::{
        BinaryOperator, Ident, Join, JoinConstraint, JoinOperator, ObjectName, Spanned, TableFactor, TableWithJoins,
    },
};

use super::{
    mistakes::{Condition, reject},
    names::list_name_parts,
    nodes::make_one_row,
    operators::join_conditions,
    scope::{Clause, Input, NamedColumn, Namespace, Relation},
    state::Binder,
    subqueries::make_subquery,
};
use crate::{
    analyzer::decorrelate::depends_on,
    functions::{call::unsupported, name_type},
    sql::{ast::folded, markers::USING_ALIAS},
};

/// The columns of both sides that one name of USING or NATURAL stands for.
type Pair = [NamedColumn; 2];

impl Binder<'_> {
    pub(super) fn bind_from(&mut self, from: &[TableWithJoins]) -> Result<Input> {
        let Some((first, others)) = from.split_first() else {
            return Ok(Input { plan: make_one_row()?, namespace: Namespace::default(), order: Vec::new() });
        };
        let mut left = self.bind_joins(first, &[])?;
        for tables in others {
            let right = self.bind_right_side(&left, |binder| binder.bind_joins(tables, &[&left.namespace]))?;
            left = self.join_inputs([left, right], JoinType::Inner, &JoinConstraint::None, &tables.relation)?;
        }
        Ok(left)
    }

    pub(super) fn bind_joins(&mut self, tables: &TableWithJoins, preceding: &[&Namespace]) -> Result<Input> {
        let TableWithJoins { relation, joins } = tables;
        let first = self.bind_factor(relation, preceding)?;
        joins.iter().try_fold(first, |left, join| self.bind_join(left, join, preceding))
    }

    pub(super) fn bind_join(&mut self, left: Input, join: &Join, preceding: &[&Namespace]) -> Result<Input> {
        // GLOBAL asks that the join see all rows of all nodes, as every join here does.
        let Join { relation, global: _, join_operator } = join;
        let (join_type, constraint) = read_operator(join_operator)?;
        let visible = [preceding, &[&left.namespace]].concat();
        let right = self.bind_right_side(&left, |binder| binder.bind_factor(relation, &visible))?;
        if !matches!(join_type, JoinType::Inner | JoinType::Left) && is_lateral(&right.plan) {
            return unsupported("LATERAL with columns of the left side in a RIGHT, FULL, SEMI or ANTI join");
        }
        if join_type != JoinType::Inner && *constraint == JoinConstraint::None {
            return reject(Condition::SyntaxError, relation.span(), "this join needs ON or USING");
        }
        self.join_inputs([left, right], join_type, constraint, relation)
    }

    /// Marks the right side of a join as a sub-query if it reads columns of the left side.
    fn bind_right_side(&mut self, left: &Input, bind: impl FnOnce(&mut Self) -> Result<Input>) -> Result<Input> {
        let references_before = self.outer_references;
        let mut right = bind(self)?;
        if self.outer_references > references_before && depends_on(&right.plan, left.plan.schema())? {
            right.plan = match right.plan {
                LogicalPlan::SubqueryAlias(named) => {
                    let lateral = LogicalPlan::Subquery(make_subquery(Arc::unwrap_or_clone(named.input)));
                    LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(lateral), named.alias)?)
                }
                plan => LogicalPlan::Subquery(make_subquery(plan)),
            };
        }
        Ok(right)
    }

    /// `written` is the right side, where errors point.
    fn join_inputs(
        &mut self,
        sides: [Input; 2],
        join_type: JoinType,
        constraint: &JoinConstraint,
        written: &TableFactor,
    ) -> Result<Input> {
        let [left, right] = sides;
        check_distinct_names(&left.namespace, &right.namespace, written)?;
        let mut join = PlannedJoin::try_new(
            Arc::new(left.plan),
            Arc::new(right.plan),
            Vec::new(),
            None,
            join_type,
            PlannedConstraint::On,
            NullEquality::NullEqualsNothing,
            false,
        )?;
        let schema = match join_type {
            JoinType::Inner => Arc::clone(&join.schema),
            _ => Arc::new(join.left.schema().join(join.right.schema())?),
        };
        let mut both = left.namespace.clone();
        both.append(&right.namespace, schema);
        let sides = [&left.namespace, &right.namespace];
        let mut both = self.enter_scope(both, Clause::JoinCondition, |binder| {
            join.filter = match constraint {
                JoinConstraint::None => None,
                JoinConstraint::On(condition) => Some(binder.bind_filter(condition)?),
                JoinConstraint::Using(names) => Some(binder.bind_using(names, sides, join_type)?),
                JoinConstraint::Natural => {
                    binder.withheld.check_natural_join(&binder.scope.namespace)?;
                    Some(binder.bind_using(&list_shared_names(sides), sides, join_type)?)
                }
            };
            Ok(std::mem::take(&mut binder.scope.namespace))
        })?;
        let left_count = left.namespace.relations.len();
        let both_count = left_count + right.namespace.relations.len();
        let nullable = match join_type {
            JoinType::Left => left_count..both_count,
            JoinType::Right => 0..left_count,
            JoinType::Full => 0..both_count,
            _ => 0..0,
        };
        both.relations[nullable].iter_mut().for_each(|relation| relation.may_be_missing = true);
        let mut namespace = match join_type {
            JoinType::LeftSemi | JoinType::LeftAnti => left.namespace,
            JoinType::RightSemi | JoinType::RightAnti => right.namespace,
            _ => both,
        };
        namespace.schema = Arc::clone(&join.schema);
        Ok(Input { plan: LogicalPlan::Join(join), namespace, order: Vec::new() })
    }

    /// Returns the condition, and puts the merged columns first in the current scope.
    fn bind_using(&mut self, names: &[ObjectName], sides: [&Namespace; 2], join_type: JoinType) -> Result<Expr> {
        let mut alias = None;
        let mut conditions = Vec::new();
        let mut merged: Vec<NamedColumn> = Vec::new();
        let mut replaced = HashSet::new();
        for name in names {
            let name = match &list_name_parts(name)?[..] {
                [marker, name] if marker.value == USING_ALIAS => {
                    alias = Some(folded(name));
                    continue;
                }
                [name] => name.clone(),
                _ => return unsupported("a table's name in USING"),
            };
            let pair = [self.find_joined(&name, sides[0], "left")?, self.find_joined(&name, sides[1], "right")?];
            if !pair.iter().all(|column| replaced.insert(column.value.clone())) {
                return reject(Condition::DuplicateColumn, name.span, format_args!("USING has `{}` twice", name.value));
            }
            conditions.push(self.compare_joined(&pair, &name)?);
            merged.push(self.merge_columns(pair, join_type)?);
        }
        let namespace = &mut self.scope.namespace;
        let merged: Rc<[NamedColumn]> = merged.into();
        let others = namespace.list_columns().filter(|column| !replaced.contains(&column.value)).cloned().collect();
        namespace.column_runs = vec![Rc::clone(&merged), others];
        namespace.relations.extend(alias.map(|alias| Relation::new(std::ptr::null(), &alias, merged)));
        Ok(join_conditions(conditions, Expr::and).unwrap_or_else(|| lit(true)))
    }

    fn find_joined(&self, name: &Ident, side: &Namespace, side_name: &str) -> Result<NamedColumn> {
        let Some(column) = self.pick_column(side.list_columns(), std::slice::from_ref(name))? else {
            let message = format_args!("column `{}` of USING is not known on the {side_name} side", name.value);
            return reject(Condition::UndefinedColumn, name.span, message);
        };
        Ok(column.clone())
    }

    fn compare_joined(&mut self, [left, right]: &Pair, name: &Ident) -> Result<Expr> {
        self.check_rows([&left.value, &right.value])?;
        let left_value = self.copy_expr(&left.value)?;
        let equal = self.apply_operator(left_value, &BinaryOperator::Eq, right.value.clone())?;
        if self.operand_types.is_some() && self.check_types(&equal).is_err() {
            let types = [self.derive_type(&left.value)?, self.derive_type(&right.value)?].map(|it| name_type(&it));
            let message = format_args!("USING cannot match the types {} of `{}`", types.join(" and "), name.value);
            return reject(Condition::DatatypeMismatch, name.span, message);
        }
        Ok(equal)
    }

    /// The merged column has the value of the side that every row has, and a type that holds the values of both.
    fn merge_columns(&self, [left, right]: Pair, join_type: JoinType) -> Result<NamedColumn> {
        let [kept, other] = match join_type {
            JoinType::Right => [right.value, left.value],
            _ => [left.value, right.value],
        };
        let kept_type = self.derive_type(&kept)?;
        let other_type = self.derive_type(&other)?;
        let are_integers = kept_type.is_signed_integer() && other_type.is_signed_integer();
        let is_promoted = kept_type.is_numeric() && other_type.is_numeric() && !are_integers
            || kept_type.is_temporal() && other_type.is_temporal();
        let value = if join_type == JoinType::Full || is_promoted && name_type(&kept_type) != name_type(&other_type) {
            // The work to derive the type of nested calls would double with each join.
            let choices = [kept.clone(), other.clone()].into_iter().flat_map(|side| match side {
                Expr::ScalarFunction(coalesce) => coalesce.args,
                column => vec![column],
            });
            let merged = self.call_function("coalesce", choices.collect())?;
            // A side that needs no cast is the merged column itself, so GROUP BY takes both for one key.
            match join_type {
                JoinType::Full => merged,
                _ if self.derive_type(&merged)? == kept_type => kept,
                JoinType::Inner if self.derive_type(&merged)? == other_type => other,
                _ => merged,
            }
        } else if are_integers && other_type.primitive_width() > kept_type.primitive_width() {
            if join_type == JoinType::Inner { other } else { cast(kept, other_type) }
        } else {
            kept
        };
        Ok(NamedColumn { name: left.name, value })
    }
}

fn read_operator(operator: &JoinOperator) -> Result<(JoinType, &JoinConstraint)> {
    Ok(match operator {
        JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => (JoinType::Inner, on),
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (JoinType::Left, on),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (JoinType::Right, on),
        JoinOperator::FullOuter(on) => (JoinType::Full, on),
        JoinOperator::Semi(on) | JoinOperator::LeftSemi(on) => (JoinType::LeftSemi, on),
        JoinOperator::Anti(on) | JoinOperator::LeftAnti(on) => (JoinType::LeftAnti, on),
        JoinOperator::RightSemi(on) => (JoinType::RightSemi, on),
        JoinOperator::RightAnti(on) => (JoinType::RightAnti, on),
        JoinOperator::CrossApply => return unsupported("CROSS APPLY"),
        JoinOperator::OuterApply => return unsupported("OUTER APPLY"),
        JoinOperator::AsOf { .. } => return unsupported("ASOF JOIN"),
        JoinOperator::StraightJoin(_) => return unsupported("STRAIGHT_JOIN"),
        JoinOperator::ArrayJoin | JoinOperator::LeftArrayJoin | JoinOperator::InnerArrayJoin => {
            return unsupported("ARRAY JOIN");
        }
    })
}

fn is_lateral(plan: &LogicalPlan) -> bool {
    let unnamed = if let LogicalPlan::SubqueryAlias(named) = plan { &named.input } else { plan };
    matches!(unnamed, LogicalPlan::Subquery(_))
}

/// The names by which NATURAL joins, in the order of the left side.
fn list_shared_names([left, right]: [&Namespace; 2]) -> Vec<ObjectName> {
    let mut right_names: HashSet<&str> = right.list_columns().map(|column| &*column.name).collect();
    let shared = left.list_columns().filter(|column| right_names.remove(&*column.name));
    shared.map(|column| ObjectName::from(vec![Ident::with_quote('"', &*column.name)])).collect()
}

/// Two relations may share a name only if their schemas or their columns tell them apart.
fn check_distinct_names(left: &Namespace, right: &Namespace, written: &TableFactor) -> Result<()> {
    for new in right.relations.iter().filter(|relation| !relation.is_implied) {
        let is_namesake = |old: &&Relation| !old.is_implied && old.name == new.name && old.prefixes == new.prefixes;
        let mut old_columns = left.relations.iter().filter(is_namesake).flat_map(|old| old.columns.iter());
        if old_columns.any(|old| new.columns.iter().any(|column| column.name == old.name)) {
            let message = format_args!("table `{}` is in FROM twice: give each an alias of its own", new.name);
            return reject(Condition::DuplicateAlias, written.span(), message);
        }
    }
    Ok(())
}
