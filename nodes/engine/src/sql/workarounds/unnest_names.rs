//! DataFusion takes two calls of `unnest` for the same if their arguments have the same name, and neither a cast nor
//! the text of a sub-query is part of a name. `CASE WHEN 2 = 2 THEN list END` has a name of its own.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CaseWhen, Expr, Query, Select, TableFactor, VisitorMut, helpers::attached_token::AttachedToken,
};

use crate::{
    sql::ast::{find_arguments, function_name, make_number},
    trees::{take_expr, visit_mut},
};

pub(crate) fn name_in_select(select: &mut Select) {
    let mut naming = Naming::default();
    let _ = visit_mut(&mut select.projection, &mut naming);
    let _ = visit_mut(&mut select.group_by, &mut naming);
}

pub(crate) fn name_in_factor(factor: &mut TableFactor) {
    if let TableFactor::UNNEST { array_exprs, .. } = factor {
        let mut naming = Naming::default();
        array_exprs.iter_mut().for_each(|list| naming.name_list(list));
    }
}

#[derive(Default)]
struct Naming {
    /// Sub-queries around the current node.
    depth: usize,
    /// The different arguments so far. The first keeps its name.
    lists: Vec<String>,
}

impl Naming {
    fn name_list(&mut self, list: &mut Expr) {
        let text = list.to_string();
        let position = self.lists.iter().position(|known| *known == text).unwrap_or_else(|| {
            self.lists.push(text);
            self.lists.len() - 1
        });
        if position > 0 {
            let [left, right] = [position; 2].map(|number| Box::new(make_number(number as i64)));
            let condition = Expr::BinaryOp { left, op: BinaryOperator::Eq, right };
            *list = Expr::Case {
                case_token: AttachedToken::empty(),
                end_token: AttachedToken::empty(),
                operand: None,
                conditions: vec![CaseWhen { condition, result: take_expr(list) }],
                else_result: None,
            };
        }
    }
}

impl VisitorMut for Naming {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && self.depth == 0
            && function_name(&call.name) == "unnest"
        {
            find_arguments(call).for_each(|list| self.name_list(list));
        }
        ControlFlow::Continue(())
    }
}
