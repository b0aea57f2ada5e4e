//! Binds one SELECT. All clauses are first bound over the columns of FROM. The plan then takes PostgreSQL's steps:
//! WHERE, groups, HAVING, windows, QUALIFY, functions that return rows, the select list, and DISTINCT. Each step
//! replaces what it has computed in the expressions that remain.

use std::{mem, sync::Arc};

use datafusion::{
    common::Result,
    functions_window::row_number::row_number_udwf,
    logical_expr::{Distinct as PlannedDistinct, DistinctOn, Expr, LogicalPlan, SortExpr, lit},
    sql::sqlparser::{
        ast::{
            self, Distinct, GroupByExpr, NamedWindowDefinition, OrderBy, Select, SelectFlavor, SelectItem, Spanned,
            WildcardAdditionalOptions,
        },
        tokenizer::Span,
    },
};

use super::{
    grouping::{Grouping, list_loose_columns},
    mistakes::{Condition, reject},
    nodes::{
        Computed, append_columns, compute_windows, drop_repeated_keys, expand_sets, filter_rows, has_aggregate,
        has_set_function, list_columns, number_rows, project, split_nested_keys, use_computed,
    },
    result::{ELEMENT_NUMBER, QueryResult},
    scope::{Clause, Input, NamedColumn},
    state::Binder,
};
use crate::trees::list_lasting_columns;

/// The clauses of a SELECT other than FROM.
#[derive(Clone, Copy)]
pub(super) struct Clauses<'a> {
    pub(super) items: &'a [SelectItem],
    pub(super) selection: Option<&'a ast::Expr>,
    pub(super) group_by: Option<&'a GroupByExpr>,
    pub(super) having: Option<&'a ast::Expr>,
    pub(super) windows: &'a [NamedWindowDefinition],
    pub(super) qualify: Option<&'a ast::Expr>,
    pub(super) distinct: &'a Distinct,
    pub(super) distribute_by: &'a [ast::Expr],
    pub(super) order_by: Option<&'a OrderBy>,
}

impl<'a> Clauses<'a> {
    pub(super) fn new(items: &'a [SelectItem]) -> Self {
        Self {
            items,
            selection: None,
            group_by: None,
            having: None,
            windows: &[],
            qualify: None,
            distinct: &Distinct::All,
            distribute_by: &[],
            order_by: None,
        }
    }

    fn locate_order(&self) -> Span {
        self.order_by.map_or_else(Span::empty, Spanned::span)
    }
}

/// The expressions of a SELECT that its plan has yet to compute.
#[derive(Default)]
struct Remaining {
    outputs: Vec<NamedColumn>,
    having: Option<Expr>,
    qualify: Option<Expr>,
    distinct_on: Vec<Expr>,
    order: Vec<SortExpr>,
}

impl Remaining {
    fn list_exprs(&mut self) -> Vec<&mut Expr> {
        let outputs = self.outputs.iter_mut().map(|output| &mut output.value);
        let order = self.order.iter_mut().map(|key| &mut key.expr);
        outputs.chain(&mut self.having).chain(&mut self.qualify).chain(&mut self.distinct_on).chain(order).collect()
    }
}

impl Binder<'_> {
    pub(super) fn bind_select(&mut self, select: &Select, order_by: Option<&OrderBy>) -> Result<QueryResult> {
        let Select {
            distinct,
            projection,
            from,
            selection,
            group_by,
            having,
            named_window,
            qualify,
            distribute_by,
            flavor,
            // `sql::refusals` has decided about these.
            select_token: _,
            optimizer_hints: _,
            select_modifiers: _,
            top: _,
            top_before_distinct: _,
            exclude: _,
            into: _,
            lateral_views: _,
            prewhere: _,
            connect_by: _,
            cluster_by: _,
            sort_by: _,
            window_before_qualify: _,
            value_table_mode: _,
        } = select;
        let star = [SelectItem::Wildcard(WildcardAdditionalOptions::default())];
        let clauses = Clauses {
            items: if *flavor == SelectFlavor::FromFirstNoSelect { &star } else { projection },
            selection: selection.as_ref(),
            group_by: Some(group_by),
            having: having.as_ref(),
            windows: named_window,
            qualify: qualify.as_ref(),
            distinct: distinct.as_ref().unwrap_or(&Distinct::All),
            distribute_by,
            order_by,
        };
        let outer_qualifiers = self.qualifiers.len();
        let references_before = self.outer_references;
        let start = self.withheld.mark();
        let input = self.bind_from(from)?;
        let result = self.bind_clauses_since(input, clauses, references_before);
        self.withheld.leave_select(start);
        self.qualifiers.truncate(outer_qualifiers);
        result
    }

    pub(super) fn bind_clauses(&mut self, input: Input, clauses: Clauses<'_>) -> Result<QueryResult> {
        self.bind_clauses_since(input, clauses, self.outer_references)
    }

    /// `references_before` is the count of outer references before FROM was bound.
    fn bind_clauses_since(
        &mut self,
        input: Input,
        clauses: Clauses<'_>,
        references_before: usize,
    ) -> Result<QueryResult> {
        let Input { plan, namespace, order } = input;
        self.enter_scope(namespace, Clause::Where, |binder| {
            binder.scope.input_order = order;
            binder.bind_shared_items(clauses.items, clauses.group_by)?;
            let condition = clauses.selection.map(|condition| binder.bind_filter(condition)).transpose()?;
            let mut plan = filter_rows(plan, condition)?;
            let (mut remaining, grouping) = binder.bind_after_where(clauses)?;
            let mut input_order = mem::take(&mut binder.scope.input_order);
            if let Some(grouping) = grouping {
                plan = binder.group_rows(plan, grouping, remaining.list_exprs())?;
                plan = filter_rows(plan, remaining.having.take())?;
                input_order.clear();
            }
            let is_order_shown = binder.order_windows(remaining.list_exprs(), &input_order)?;
            if *clauses.distinct == Distinct::All && clauses.order_by.is_none() {
                remaining.order = inherit_order(mem::take(&mut input_order), is_order_shown);
            }
            plan = compute_windows(plan, remaining.list_exprs())?;
            plan = filter_rows(plan, remaining.qualify.take())?;
            match clauses.distinct {
                Distinct::All => select_all(plan, remaining),
                Distinct::Distinct => select_distinct(plan, remaining, &clauses),
                Distinct::On(_) => {
                    let may_be_correlated = binder.outer_references > references_before;
                    select_distinct_on(plan, remaining, input_order, may_be_correlated, &clauses)
                }
            }
        })
    }

    /// Binds the select list and the clauses that can name its items. There is a grouping if the query has groups.
    fn bind_after_where(&mut self, clauses: Clauses<'_>) -> Result<(Remaining, Option<Grouping>)> {
        self.bind_named_windows(clauses.windows)?;
        self.scope.clause = Clause::SelectList;
        let mut remaining = Remaining { outputs: self.bind_select_list(clauses.items)?, ..Remaining::default() };
        self.scope.outputs = remaining.outputs.as_slice().into();
        let mut grouping = match clauses.group_by {
            Some(group_by) => self.enter_clause(Clause::GroupBy, |binder| binder.bind_group_by(group_by))?,
            None => None,
        };
        if clauses.having.is_some() || remaining.outputs.iter().any(|output| has_aggregate(&output.value)) {
            grouping.get_or_insert_default();
        }
        let mut bind_key =
            |binder: &mut Self, key: &ast::Expr| binder.bind_over_groups(key, grouping.as_ref(), Self::bind_root);
        if let Some(order_by) = clauses.order_by {
            remaining.order = self.bind_order(order_by, &mut bind_key)?;
        }
        if *clauses.distinct != Distinct::All {
            self.withheld.check_whole_list()?;
        }
        if let Distinct::On(keys) = clauses.distinct {
            for key in keys {
                let selected = self.find_selected(key, "DISTINCT ON")?;
                remaining.distinct_on.push(selected.map_or_else(|| bind_key(self, key), Ok)?);
            }
        }
        // DISTRIBUTE BY says where rows are computed, which changes no result.
        self.bind_list(clauses.distribute_by)?;
        if let Some(having) = clauses.having {
            self.scope.clause = Clause::Having;
            remaining.having = Some(self.bind_over_groups(having, grouping.as_ref(), Self::bind_filter)?);
        }
        if let Some(qualify) = clauses.qualify {
            self.scope.clause = Clause::Qualify;
            remaining.qualify = Some(self.bind_over_groups(qualify, grouping.as_ref(), Self::bind_filter)?);
        }
        if !self.scope.lent_aggregates.is_empty() || remaining.list_exprs().iter().any(|expr| has_aggregate(expr)) {
            grouping.get_or_insert_default();
        }
        Ok((remaining, grouping))
    }

    /// In `SELECT sum(x) AS x .. HAVING x > 1`, PostgreSQL reads the column and fails. Here the alias counts then.
    fn bind_over_groups(
        &mut self,
        written: &ast::Expr,
        grouping: Option<&Grouping>,
        bind: fn(&mut Self, &ast::Expr) -> Result<Expr>,
    ) -> Result<Expr> {
        let bound = bind(self, written)?;
        match grouping {
            Some(grouping) if !grouping.determines(&bound, &self.scope.namespace)? => {
                self.scope.prefers_outputs = true;
                let with_aliases = bind(self, written);
                self.scope.prefers_outputs = false;
                with_aliases
            }
            _ => Ok(bound),
        }
    }
}

/// Where a window shows the order of the input, rows that tie must leave in the order in which it has seen them.
fn inherit_order(input_order: Vec<SortExpr>, is_shown_by_window: bool) -> Vec<SortExpr> {
    if !is_shown_by_window {
        return input_order;
    }
    let number = number_rows(row_number_udwf(), Vec::new(), input_order);
    vec![number.sort(true, false)]
}

fn select_all(input: LogicalPlan, mut remaining: Remaining) -> Result<QueryResult> {
    let sorts_elements = !remaining.order.is_empty()
        && remaining.outputs.iter().any(|output| has_set_function(&output.value))
        && !remaining.order.iter().any(|key| has_set_function(&key.expr));
    let mut input = expand_sets(input, remaining.list_exprs())?;
    // In `SELECT id, unnest(list) .. ORDER BY id`, the elements of each list stay together and in their order.
    if sorts_elements {
        let mut number = number_rows(row_number_udwf(), Vec::new(), Vec::new());
        input = compute_windows(input, vec![&mut number])?;
        input = append_columns(input, ELEMENT_NUMBER, vec![&mut number])?;
        remaining.order.push(number.sort(true, false));
    }
    let keys = remaining.order.iter_mut().map(|key| &mut key.expr).collect();
    QueryResult::project(input, remaining.outputs, keys)?.order_by(remaining.order)
}

fn select_distinct(input: LogicalPlan, mut remaining: Remaining, clauses: &Clauses<'_>) -> Result<QueryResult> {
    let input = expand_sets(input, remaining.list_exprs())?;
    let schema = Arc::clone(input.schema());
    let mut result = QueryResult::project(input, remaining.outputs.clone(), Vec::new())?;
    let values = remaining.outputs.into_iter().map(|output| output.value);
    let computed: Computed = values.zip(list_columns(&result.plan)).collect();
    for key in &mut remaining.order {
        if !list_loose_columns(&key.expr, &|part| computed.contains_key(part), &schema)?.is_empty() {
            let message = "with SELECT DISTINCT, the keys of ORDER BY must be in the select list";
            return reject(Condition::InvalidColumnReference, clauses.locate_order(), message);
        }
        use_computed(&mut key.expr, &computed)?;
    }
    result.plan = LogicalPlan::Distinct(PlannedDistinct::All(Arc::new(result.plan)));
    result.order_by(remaining.order)
}

/// Keeps the first row for each value of the keys: the first by ORDER BY, and then by the order of the input.
fn select_distinct_on(
    input: LogicalPlan,
    mut remaining: Remaining,
    input_order: Vec<SortExpr>,
    may_be_correlated: bool,
    clauses: &Clauses<'_>,
) -> Result<QueryResult> {
    // With ORDER BY, functions that return rows run after the rows are chosen, unless the choice depends on them.
    let keys = remaining.order.iter().map(|key| &key.expr).chain(&remaining.distinct_on);
    let expands_later = !remaining.order.is_empty()
        && !keys.into_iter().any(has_set_function)
        && remaining.outputs.iter().any(|output| has_set_function(&output.value));
    let input = if expands_later { input } else { expand_sets(input, remaining.list_exprs())? };
    let keys = mem::take(&mut remaining.distinct_on);
    let leading = remaining.order.iter().take_while(|key| keys.contains(&key.expr)).count();
    let mut choice = split_nested_keys(remaining.order.split_off(leading), input.schema());
    for key in keys {
        if remaining.order.iter().all(|sorted| sorted.expr != key) {
            if !choice.is_empty() {
                let message = "the keys of DISTINCT ON must be the first keys of ORDER BY";
                return reject(Condition::InvalidColumnReference, clauses.locate_order(), message);
            }
            remaining.order.push(key.sort(true, false));
        }
    }
    choice.extend(input_order);
    if expands_later {
        let chosen = keep_first_rows(input, &remaining.order, choice)?;
        return select_all(chosen, remaining);
    }
    let keys = remaining.order.iter_mut().chain(&mut choice).map(|key| &mut key.expr).collect();
    let mut result = QueryResult::project(input, remaining.outputs, keys)?.order_by(remaining.order)?;
    // Decorrelation knows windows, but not DataFusion's own node.
    result.plan = if may_be_correlated {
        keep_first_rows(result.plan, &result.order, choice)?
    } else {
        let keys = result.order.iter().map(|key| key.expr.clone()).collect();
        let order = drop_repeated_keys([result.order.clone(), choice].concat());
        let node = DistinctOn::try_new(keys, list_columns(&result.plan), Some(order), Arc::new(result.plan))?;
        LogicalPlan::Distinct(PlannedDistinct::On(node))
    };
    Ok(result)
}

fn keep_first_rows(input: LogicalPlan, keys: &[SortExpr], choice: Vec<SortExpr>) -> Result<LogicalPlan> {
    let columns = list_lasting_columns(input.schema()).map(|(_, column)| column.into()).collect();
    let mut number = number_rows(row_number_udwf(), keys.iter().map(|key| key.expr.clone()).collect(), choice);
    let numbered = compute_windows(input, vec![&mut number])?;
    project(filter_rows(numbered, Some(number.eq(lit(1_u64))))?, columns)
}
