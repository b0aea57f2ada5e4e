//! Measures: `measure(revenue)` stands for the aggregate that a view in the same FROM has under this name.

use std::ops::ControlFlow;

use datafusion::sql::{
    parser::Statement as DfStatement,
    sqlparser::ast::{
        Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Select, SelectItem,
        SetExpr, Statement, TableFactor, TableWithJoins, VisitMut,
    },
};
use greylag_protocol::{ErrorCode, MeshError, Result, state::View};

use crate::{
    sql::{
        ast::{folded, function_name},
        limits::text::Text,
        statement::one_statement,
    },
    trees::visit_own_expressions,
};

const FUNCTION: &str = "measure";

/// The views of one FROM that have measures, by the names that their columns have in the query.
#[derive(Default)]
pub(super) struct Measures(Vec<(Ident, View)>);

impl Measures {
    pub(super) fn of(from: &[TableWithJoins], view: &dyn Fn(&ObjectName) -> Option<View>) -> Self {
        let (mut found, mut open) = (Vec::new(), from.iter().collect::<Vec<_>>());
        while let Some(tables) = open.pop() {
            for factor in std::iter::once(&tables.relation).chain(tables.joins.iter().map(|join| &join.relation)) {
                match factor {
                    TableFactor::Table { name, alias, args: None, .. } => {
                        let own = name.0.last().and_then(|part| part.as_ident());
                        let own = alias.as_ref().map(|alias| &alias.name).or(own);
                        let view = view(name).filter(|view| !view.measures.is_empty());
                        found.extend(own.cloned().zip(view));
                    }
                    TableFactor::NestedJoin { table_with_joins, .. } => open.push(table_with_joins),
                    _ => {}
                }
            }
        }
        Self(found)
    }

    /// Puts the aggregates in the place of their names. Returns how many bytes they add.
    pub(super) fn replace(&self, part: &mut impl VisitMut) -> Result<usize> {
        if self.0.is_empty() {
            return Ok(0);
        }
        let mut bytes = 0;
        // Sub-queries have views of their own.
        let replaced = visit_own_expressions(part, &mut |expr| {
            let Some((view, measure)) = called(expr) else { return ControlFlow::Continue(()) };
            if bytes > super::BYTES_MAX {
                // The caller rejects the statement.
                return ControlFlow::Continue(());
            }
            match self.aggregate(view.as_deref(), &measure) {
                Ok((aggregate, length)) => {
                    *expr = aggregate;
                    bytes += length;
                    ControlFlow::Continue(())
                }
                Err(error) => ControlFlow::Break(error),
            }
        });
        match replaced {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(bytes),
        }
    }

    /// The same for a whole SELECT, whose columns get the names of their measures.
    pub(super) fn select(&self, select: &mut Select) -> Result<usize> {
        for item in select.projection.iter_mut().filter(|_| !self.0.is_empty()) {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some((_, measure)) = called(expr)
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', measure) };
            }
        }
        self.replace(select)
    }

    /// The aggregate with this name, over columns of its own view.
    fn aggregate(&self, view: Option<&str>, measure: &str) -> Result<(Expr, usize)> {
        let of = self.0.iter().filter(|(name, _)| view.is_none_or(|view| folded(name) == view));
        let mut found = of.clone().filter_map(|(name, view)| Some((name, view, view.measures.get(measure)?)));
        let Some((name, view, sql)) = found.next() else {
            let known: Vec<&str> = of.flat_map(|(_, view)| view.measures.keys()).map(String::as_str).collect();
            let message =
                format!("there is no measure `{measure}` among those of the views in FROM: {}", known.join(", "));
            return Err(MeshError::new(ErrorCode::UnknownColumn, message));
        };
        if found.next().is_some() {
            let message = format!("several views have a measure `{measure}`: write `measure(view.{measure})`");
            return Err(MeshError::invalid_statement(message));
        }
        let invalid = || MeshError::internal(format!("measure `{measure}` of view `{}` cannot be read", view.name));
        let DfStatement::Statement(statement) = one_statement(Text::of(&format!("SELECT {sql}"))?)? else {
            return Err(invalid());
        };
        let Statement::Query(query) = *statement else { return Err(invalid()) };
        let SetExpr::Select(select) = *query.body else { return Err(invalid()) };
        let Some(SelectItem::UnnamedExpr(mut aggregate)) = select.projection.into_iter().next() else {
            return Err(invalid());
        };
        let is_column = |column: &Ident| {
            let mut fields = view.query.iter().flat_map(|query| query.columns.0.fields());
            fields.any(|field| field.name().to_lowercase() == column.value.to_lowercase())
        };
        // Other tables of the query may have columns of the same names.
        let _ = visit_own_expressions(&mut aggregate, &mut |expr| {
            if let Expr::Identifier(column) = expr
                && is_column(column)
            {
                *expr = Expr::CompoundIdentifier(vec![name.clone(), column.clone()]);
            }
            ControlFlow::<()>::Continue(())
        });
        Ok((Expr::Nested(Box::new(aggregate)), sql.len()))
    }
}

/// View and measure in `measure(name)` or `measure(view.name)`.
fn called(expr: &Expr) -> Option<(Option<String>, String)> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return None };
    if function_name(name) != FUNCTION {
        return None;
    }
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(measure)))] => Some((None, folded(measure))),
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::CompoundIdentifier(parts)))] => match parts.as_slice() {
            [view, measure] => Some((Some(folded(view)), folded(measure))),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::datatypes::{DataType, Field, Schema};
    use greylag_protocol::{
        schema::WireSchema,
        state::{Versioned, View, ViewQuery, Views},
    };

    use crate::sql::views::expanded;

    fn views() -> Views {
        let columns = ["region", "price"].map(|name| Field::new(name, DataType::Int64, true));
        let query = ViewQuery {
            text: "SELECT 1 AS region, 2 AS price".into(),
            tables: Vec::new(),
            depth: 1,
            columns: WireSchema(Arc::new(Schema::new(columns.to_vec()))),
        };
        let view = |name: &str, measures: &[(&str, &str)]| {
            let measures = measures.iter().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned())).collect();
            let query = Some(query.clone());
            let value = View {
                name: name.into(),
                sharing: None,
                sql: String::new(),
                description: None,
                measures,
                query,
                materialized: None,
            };
            (name.to_owned(), Versioned { version: 1, value })
        };
        [view("sales", &[("revenue", "sum(price)"), ("orders", "count(*)")]), view("costs", &[("orders", "count(1)")])]
            .into()
    }

    #[test]
    fn a_measure_is_replaced_by_its_aggregate() {
        let text = |sql: &str| expanded(sql, &views()).map(|text| text.unwrap()).map_err(|error| error.message);
        let sales = "(SELECT 1 AS region, 2 AS price)";
        let cases = [
            (
                "SELECT region, measure(revenue) FROM sales GROUP BY region ORDER BY measure(revenue)",
                format!(
                    "SELECT region, (sum(sales.price)) AS \"revenue\" FROM {sales} AS sales GROUP BY region \
                     ORDER BY (sum(sales.price))"
                ),
            ),
            (
                "SELECT MEASURE(s.orders) * 2 FROM sales s, costs HAVING measure(revenue) > 1",
                format!("SELECT (count(*)) * 2 FROM {sales} s, {sales} AS costs HAVING (sum(s.price)) > 1"),
            ),
        ];
        for (sql, expected) in cases {
            assert_eq!(text(sql).as_deref(), Ok(expected.as_str()), "{sql}");
        }
        assert!(text("SELECT measure(orders) FROM sales, costs").unwrap_err().contains("several views"));
        assert!(text("SELECT measure(profit) FROM sales").unwrap_err().contains("revenue"));
        // The outer query has no view.
        let outer = text("SELECT measure(revenue) FROM (SELECT * FROM sales) AS s").unwrap();
        assert!(outer.contains("measure(revenue)"), "{outer}");
    }

    #[test]
    fn placeholders_keep_their_order_beside_a_view() {
        let text = expanded("SELECT * FROM views.sales OFFSET ? LIMIT ?", &views()).unwrap().unwrap();
        assert!(text.ends_with("LIMIT $2 OFFSET $1"), "{text}");
    }
}
