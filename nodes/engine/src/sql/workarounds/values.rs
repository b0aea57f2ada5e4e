//! DataFusion cannot run `VALUES` with columns of an outer query, or with sub-queries. It can run their rows as a union.

use datafusion::sql::sqlparser::ast::{Query, SetExpr, SetOperator, SetQuantifier};

use crate::sql::ast::{make_select, uses_columns};

/// Most rows, each of which nests the union once more.
const ROWS_MAX: usize = 64;

pub(crate) fn unite_rows(query: &mut Query) {
    let SetExpr::Values(values) = query.body.as_mut() else { return };
    if values.rows.len() > ROWS_MAX || !values.rows.iter().flat_map(|row| row.iter()).any(uses_columns) {
        return;
    }
    let selects = values.rows.drain(..).map(|row| make_select(row.content, |at| format!("column{}", at + 1), None));
    let union = selects.reduce(|left, right| SetExpr::SetOperation {
        op: SetOperator::Union,
        set_quantifier: SetQuantifier::All,
        left: Box::new(left),
        right: Box::new(right),
    });
    union.into_iter().for_each(|union| *query.body = union);
}
