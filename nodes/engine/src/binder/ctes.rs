//! Binds `WITH`. A CTE is bound once, and each use gets a copy of its plan.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, Schema};
use datafusion::{
    common::{Result, TableReference},
    logical_expr::{LogicalPlan, LogicalPlanBuilder, cast, planner::ContextProvider},
    sql::sqlparser::ast::{self, Ident, Query, SetExpr, SetOperator, SetQuantifier, TableAlias, With},
};
use greylag_ports::digest::digest_value;
use greylag_protocol::decimal::UNCONSTRAINED;

use super::{
    from::rename_columns,
    mistakes::{Condition, reject},
    nodes::{list_columns, project},
    query::ends_with_body,
    result::QueryResult,
    sets::{check_widths, name_distinctly},
    state::{Binder, Cte},
};
use crate::{
    analyzer::derive_types,
    functions::call::unsupported,
    sql::{ast::folded, tables::list_free_names},
};

/// Most times that the columns of a recursive CTE are widened. One column may widen another in each round.
const WIDENINGS_MAX: usize = 8;

impl Binder<'_> {
    /// Adds the CTEs to the scope. The caller removes them.
    pub(super) fn bind_ctes(&mut self, with: &With) -> Result<()> {
        let With { with_token: _, recursive, cte_tables } = with;
        let mut names = std::collections::HashSet::new();
        if let Some(twice) = cte_tables.iter().map(|cte| &cte.alias.name).find(|name| !names.insert(folded(name))) {
            return reject(Condition::DuplicateAlias, twice.span, format_args!("WITH defines `{}` twice", twice.value));
        }
        if !recursive {
            return cte_tables.iter().try_for_each(|cte| self.bind_cte(cte, false));
        }
        // After RECURSIVE, a CTE may read those that follow it.
        let mut waiting: Vec<_> = cte_tables.iter().map(|cte| (cte, list_free_names(&cte.query))).collect();
        while !waiting.is_empty() {
            let ready = waiting.iter().position(|(cte, read)| {
                read.iter().all(|name| !names.contains(name) || *name == folded(&cte.alias.name))
            });
            let Some(ready) = ready else { return unsupported("a recursion through several CTEs") };
            let (cte, read) = waiting.remove(ready);
            let name = folded(&cte.alias.name);
            self.bind_cte(cte, read.contains(&name))?;
            names.remove(&name);
        }
        Ok(())
    }

    fn bind_cte(&mut self, cte: &ast::Cte, reads_itself: bool) -> Result<()> {
        // MATERIALIZED changes no result, because `sql::semantics::ctes` refuses the CTEs for which it would.
        let ast::Cte { alias, query, from: None, materialized: _, closing_paren_token: _ } = cte else {
            return unsupported("FROM after a common table");
        };
        let references_before = self.outer_references;
        let start = self.withheld.mark();
        let mut result = if reads_itself { self.bind_recursion(alias, query)? } else { self.bind_inner_query(query)? };
        self.withheld.check_alias(start, alias)?;
        let withheld = self.withheld.take_since(start);
        rename_columns(result.names.iter_mut(), alias)?;
        let name = folded(&alias.name);
        let is_correlated = self.outer_references > references_before;
        self.ctes.push(Cte { result: Some(result.qualify(&name)?), name, uses: 0, is_correlated, withheld });
        Ok(())
    }

    /// The result of the innermost CTE of this name.
    pub(super) fn read_cte(&mut self, name: &Ident) -> Result<Option<QueryResult>> {
        let exact = folded(name);
        let Some(cte) = self.ctes.iter_mut().rfind(|cte| cte.name == exact) else { return Ok(None) };
        cte.uses += 1;
        self.withheld.restore(&cte.withheld);
        self.outer_references += usize::from(cte.is_correlated);
        if cte.result.is_none() {
            let message = format_args!("`{}` can read itself only in the part after its UNION", name.value);
            return reject(Condition::InvalidRecursion, name.span, message);
        }
        Ok(cte.result.clone())
    }

    fn bind_recursion(&mut self, alias: &TableAlias, mut query: &Query) -> Result<QueryResult> {
        let own = self.ctes.len();
        self.ctes.push(Cte {
            name: folded(&alias.name),
            result: None,
            uses: 0,
            is_correlated: false,
            withheld: Vec::new(),
        });
        loop {
            if !ends_with_body(query) {
                return unsupported("ORDER BY, LIMIT or OFFSET in a recursive query");
            }
            if let Some(with) = &query.with {
                self.bind_ctes(with)?;
            }
            let SetExpr::Query(inner) = query.body.as_ref() else { break };
            query = inner;
        }
        let SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier, right } = query.body.as_ref() else {
            let message = format_args!("`{}` reads itself, so it must be a UNION of two parts", alias.name.value);
            return reject(Condition::InvalidRecursion, alias.name.span, message);
        };
        let is_distinct = match set_quantifier {
            SetQuantifier::All => false,
            SetQuantifier::Distinct | SetQuantifier::None => true,
            SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName => {
                return unsupported("BY NAME in a recursive query");
            }
        };
        let mut first = self.bind_body(left, None)?;
        rename_columns(first.names.iter_mut(), alias)?;
        let names = first.names.clone();
        let mut start = name_distinctly(first)?;
        let next_number = self.recursions.len() + 1;
        let number = self.recursions.entry(digest_value(query)).or_insert(next_number);
        let table = format!("{} {number}", folded(&alias.name));
        for _ in 0..WIDENINGS_MAX {
            let types = self.derive_column_types(&start);
            start = cast_columns(start, &types)?;
            self.ctes[own].result = Some(QueryResult::new(self.scan_work_table(&table, &start)?, names.clone()));
            self.ctes[own].uses = 0;
            let step = name_distinctly(self.bind_body(right, None)?)?;
            if self.ctes[own].uses > 1 {
                return unsupported("a recursive query that reads itself more than once");
            }
            check_widths([&start, &step], SetOperator::Union, right)?;
            self.check_column_rows([&start, &step])?;
            let step_types = self.derive_column_types(&step);
            let wider: Vec<DataType> = types.iter().zip(&step_types).map(|(own, next)| widen_type(own, next)).collect();
            if wider == types {
                self.ctes.truncate(own);
                let step = cast_changing_columns(step, &step_types, &types)?;
                let plan = LogicalPlanBuilder::from(start).to_recursive_query(table, step, is_distinct)?.build()?;
                return Ok(QueryResult::new(plan, names));
            }
            start = cast_columns(start, &wider)?;
        }
        unsupported("a recursive query whose types change with each step")
    }

    fn derive_column_types(&self, plan: &LogicalPlan) -> Vec<DataType> {
        list_types(&derive_types(plan.clone(), self.context.options()))
    }

    /// The plan that reads the rows of the previous step.
    fn scan_work_table(&self, name: &str, start: &LogicalPlan) -> Result<LogicalPlan> {
        let fields = start.schema().fields().iter().map(|field| Field::clone(field).with_nullable(true));
        let source = self.context.create_cte_work_table(name, Arc::new(Schema::new(fields.collect::<Vec<_>>())))?;
        LogicalPlanBuilder::scan(TableReference::bare(name), source, None)?.build()
    }
}

/// The type of a column that also holds the values of the next step without rounding them.
fn widen_type(own: &DataType, next: &DataType) -> DataType {
    match (own, next) {
        _ if own == next => own.clone(),
        (DataType::Null, _) | (DataType::Date32, DataType::Timestamp(..)) => next.clone(),
        (DataType::Decimal128(_, scale), DataType::Decimal128(_, next_scale)) if next_scale <= scale => {
            DataType::Decimal128(DECIMAL128_MAX_PRECISION, *scale)
        }
        (_, DataType::Decimal128(_, 0)) if own.is_integer() => own.clone(),
        _ if own.is_numeric() && next.is_floating() => DataType::Float64,
        _ if (own.is_integer() || own.is_decimal()) && next.is_decimal() => UNCONSTRAINED,
        _ => own.clone(),
    }
}

fn list_types(plan: &LogicalPlan) -> Vec<DataType> {
    plan.schema().fields().iter().map(|field| field.data_type().clone()).collect()
}

fn cast_columns(plan: LogicalPlan, to: &[DataType]) -> Result<LogicalPlan> {
    let from = list_types(&plan);
    cast_changing_columns(plan, &from, to)
}

/// Casts the columns whose types in the two lists differ.
fn cast_changing_columns(plan: LogicalPlan, from: &[DataType], to: &[DataType]) -> Result<LogicalPlan> {
    if from == to {
        return Ok(plan);
    }
    let columns = list_columns(&plan).into_iter().enumerate().map(|(at, column)| match from[at] == to[at] {
        true => column,
        false => cast(column, to[at].clone()).alias(plan.schema().field(at).name()),
    });
    let columns = columns.collect();
    project(plan, columns)
}
