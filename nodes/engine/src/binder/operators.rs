//! Binds operators. The planners of `analyzer` decide which function an operator stands for with given types.

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue, plan_err},
    logical_expr::{
        Expr, Operator, binary_expr, cast,
        expr::{Placeholder, SetComparison, SetQuantifier},
        lit,
        planner::{PlannerResult, RawBinaryExpr},
    },
    sql::sqlparser::ast::{self, BinaryOperator, Spanned, UnaryOperator, Value},
};
use greylag_protocol::{decimal::UNCONSTRAINED, text::list::elements};

use super::{
    elements::is_quoted_array,
    literals::{adopt_type, find_element, find_text},
    mistakes::{Condition, reject},
    parameters::{is_placeholder, make_array_field},
    state::Binder,
};
use crate::{error::external, functions::call::unsupported, sql::ast::strip_brackets};

/// Most conditions that are nested from the left. Longer lists become balanced trees.
const CHAIN_MAX: usize = 64;

impl Binder<'_> {
    pub(super) fn bind_operator(&mut self, left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Result<Expr> {
        match op {
            BinaryOperator::And => Ok(self.bind_condition(left)?.and(self.bind_condition(right)?)),
            BinaryOperator::Or => Ok(self.bind_condition(left)?.or(self.bind_condition(right)?)),
            _ if find_comparison(op).is_some() && (self.is_row(left)? || self.is_row(right)?) => {
                self.bind_row_comparison(left, op, right)
            }
            _ => {
                let has_model = !is_placeholder(left) || !is_placeholder(right);
                let bind =
                    if find_comparison(op).is_some() && has_model { Self::bind_compared } else { Self::bind_expr };
                let left = bind(self, left)?;
                let right = bind(self, right)?;
                self.apply_operator(left, op, right)
            }
        }
    }

    pub(super) fn apply_operator(&self, left: Expr, op: &BinaryOperator, right: Expr) -> Result<Expr> {
        let mut sides = [left, right];
        if *op == BinaryOperator::StringConcat {
            self.write_joined_row(&mut sides);
            self.note_joined_array(&sides);
            self.unite_elements(&mut sides);
            self.enclose_decimal(&mut sides);
        } else if sides.iter().any(is_quoted_array) {
            self.unite_elements(&mut sides);
        }
        let [left, right] = sides;
        let schema = self.get_schema();
        let parts = RawBinaryExpr { op: op.clone(), left, right };
        match self.offer_to_planners(parts, |planner, parts| planner.plan_binary_op(parts, &schema))? {
            PlannerResult::Planned(expr) => Ok(expr),
            PlannerResult::Original(RawBinaryExpr { op: BinaryOperator::PGExp, left, right }) => {
                self.call_function("power", [left, right].map(|side| adopt_type(side, &UNCONSTRAINED)).into())
            }
            PlannerResult::Original(RawBinaryExpr { op, left, right }) => {
                Ok(binary_expr(left, translate_operator(&op)?, right))
            }
        }
    }

    pub(super) fn bind_unary(&mut self, op: &UnaryOperator, operand: &ast::Expr) -> Result<Expr> {
        match (op, operand) {
            (UnaryOperator::Not, _) => Ok(Expr::Not(Box::new(self.bind_condition(operand)?))),
            // The least integer has no positive counterpart.
            (UnaryOperator::Minus, ast::Expr::Value(literal)) if matches!(literal.value, Value::Number(..)) => {
                self.read_constant(ast::Expr::UnaryOp { op: *op, expr: Box::new(operand.clone()) })
            }
            (UnaryOperator::Minus | UnaryOperator::Plus, _) => {
                let operand = self.bind_expr(operand)?;
                let data_type = self.derive_type(&operand)?;
                let is_span = matches!(data_type, DataType::Interval(_) | DataType::Duration(_));
                match (op, operand) {
                    _ if !data_type.is_numeric() && !data_type.is_null() && !is_span => {
                        plan_err!("a sign needs a number or an interval")
                    }
                    (UnaryOperator::Plus, operand) => Ok(operand),
                    (_, Expr::Literal(span, _)) if is_span => span.arithmetic_negate().map(lit),
                    (_, operand) if data_type.is_unsigned_integer() => Ok(lit(0_i64) - operand),
                    (_, operand) => Ok(Expr::Negative(Box::new(operand))),
                }
            }
            _ => unsupported(format_args!("the operator `{op}`")),
        }
    }

    pub(super) fn bind_in_list(&mut self, value: &ast::Expr, list: &[ast::Expr], is_negated: bool) -> Result<Expr> {
        if let [only] = list
            && let ast::Expr::Subquery(query) = strip_brackets(only)
        {
            return self.bind_in_subquery(value, query, is_negated);
        }
        if self.is_row(value)? {
            let found = self.bind_row_list(value, list)?;
            return Ok(if is_negated { !found } else { found });
        }
        let value = self.bind_expr(value)?;
        let list = list.iter().map(|item| self.bind_compared(item)).collect::<Result<_>>()?;
        self.make_in_list(value, list, is_negated)
    }

    fn make_in_list(&self, mut value: Expr, mut list: Vec<Expr>, is_negated: bool) -> Result<Expr> {
        self.adopt_compared(std::iter::once(&mut value).chain(&mut list).collect())?;
        Ok(value.in_list(list, is_negated))
    }

    /// Binds `value = ANY (..)` and `value < ALL (..)`, of a sub-query or of an array.
    pub(super) fn bind_quantified(
        &mut self,
        value: &ast::Expr,
        op: &BinaryOperator,
        quantifier: SetQuantifier,
        candidates: &ast::Expr,
    ) -> Result<Expr> {
        if let ast::Expr::Subquery(query) = candidates {
            return self.bind_quantified_subquery(value, op, quantifier, query);
        }
        let Some(comparison) = find_comparison(op) else { return unsupported(format_args!("`{op}` with ANY or ALL")) };
        let is_all = matches!(quantifier, SetQuantifier::All);
        let is_membership = comparison == if is_all { Operator::NotEq } else { Operator::Eq };
        let mut value = self.bind_expr(value)?;
        let value_type = self.derive_type(&value)?;
        // How a decimal or a `real` is compared depends on the type of the other numbers.
        let needs_own_type = value_type.is_decimal() || matches!(value_type, DataType::Float32 | DataType::Null);
        let bind = if needs_own_type { Self::bind_expr } else { Self::bind_compared };
        let mut list = match bind(self, strip_brackets(candidates))? {
            // In a second pair of brackets, a sub-query is an array only if its column is one.
            Expr::ScalarSubquery(subquery) if !subquery.subquery.schema().field(0).data_type().is_list() => {
                let expr = Box::new(value);
                return Ok(Expr::SetComparison(SetComparison { expr, subquery, op: comparison, quantifier }));
            }
            Expr::Placeholder(Placeholder { id, field: None }) => {
                Expr::Placeholder(Placeholder { id, field: Some(make_array_field(&value_type)) })
            }
            Expr::Literal(ScalarValue::Utf8(Some(text)), _) => {
                let items = elements(&text).map_err(external)?.into_iter().map(|item| match item {
                    Some(text) => adopt_type(lit(text.to_string()), &value_type),
                    None => lit(ScalarValue::Null),
                });
                self.call_function("make_array", items.collect())?
            }
            list => list,
        };

        while !value_type.is_nested() && find_element(&self.derive_type(&list)?).is_some_and(DataType::is_list) {
            list = self.call_function("flatten", vec![list])?;
        }
        match self.derive_type(&list)? {
            // A `real` is compared with any other number as a double.
            DataType::List(item) if is_real_beside_other(&value_type, item.data_type()) => {
                value = cast(value, DataType::Float64);
            }
            other if other.is_list() || other.is_string() || other.is_null() => {}
            _ => return reject(Condition::WrongObjectType, candidates.span(), "ANY and ALL take an array or a query"),
        }
        match list {
            Expr::ScalarFunction(array) if array.name() == "make_array" && array.args.is_empty() => Ok(lit(is_all)),
            // `ARRAY['a']` is a `text[]`, so its items must not take the type of a `citext` as those of `IN` do.
            list if is_membership && value_type.is_string() && is_text_array(candidates, &list) => {
                let found = self.call_function("array_has", vec![list, value])?;
                Ok(if is_all { !found } else { found })
            }
            Expr::ScalarFunction(array) if array.name() == "make_array" && is_membership && !value_type.is_nested() => {
                self.make_in_list(value, array.args, is_all)
            }
            list => {
                let value = adopt_type(value, find_element(&self.derive_type(&list)?).unwrap_or(&DataType::Null));
                self.call_function("compare_elements", vec![list, value, lit(op.to_string()), lit(is_all)])
            }
        }
    }
}

fn is_real_beside_other(one: &DataType, other: &DataType) -> bool {
    one != other && one.is_numeric() && other.is_numeric() && [one, other].contains(&&DataType::Float32)
}

/// Whether an array is written as `ARRAY[..]`, with nothing but text literals.
fn is_text_array(written: &ast::Expr, bound: &Expr) -> bool {
    let (ast::Expr::Array(_), Expr::ScalarFunction(array)) = (strip_brackets(written), bound) else { return false };
    array.name() == "make_array" && array.args.iter().all(|item| find_text(item).is_some())
}

/// Joins conditions by `Expr::and` or `Expr::or`. `None` if there are none.
pub(super) fn join_conditions(mut conditions: Vec<Expr>, join: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    if conditions.len() <= CHAIN_MAX {
        return conditions.into_iter().reduce(join);
    }
    let second_half = conditions.split_off(conditions.len() / 2);
    Some(join(join_conditions(conditions, join)?, join_conditions(second_half, join)?))
}

pub(super) fn find_comparison(op: &BinaryOperator) -> Option<Operator> {
    Some(match op {
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        _ => return None,
    })
}

fn translate_operator(op: &BinaryOperator) -> Result<Operator> {
    use BinaryOperator as Sql;
    Ok(match op {
        Sql::Plus => Operator::Plus,
        Sql::Minus => Operator::Minus,
        Sql::Multiply => Operator::Multiply,
        Sql::Divide => Operator::Divide,
        Sql::Modulo => Operator::Modulo,
        Sql::StringConcat => Operator::StringConcat,
        Sql::Spaceship => Operator::IsNotDistinctFrom,
        Sql::BitwiseAnd => Operator::BitwiseAnd,
        Sql::BitwiseOr => Operator::BitwiseOr,
        Sql::Xor | Sql::BitwiseXor | Sql::PGBitwiseXor => Operator::BitwiseXor,
        Sql::PGBitwiseShiftLeft => Operator::BitwiseShiftLeft,
        Sql::PGBitwiseShiftRight => Operator::BitwiseShiftRight,
        Sql::PGRegexMatch => Operator::RegexMatch,
        Sql::PGRegexIMatch => Operator::RegexIMatch,
        Sql::PGRegexNotMatch => Operator::RegexNotMatch,
        Sql::PGRegexNotIMatch => Operator::RegexNotIMatch,
        Sql::PGLikeMatch => Operator::LikeMatch,
        Sql::PGILikeMatch => Operator::ILikeMatch,
        Sql::PGNotLikeMatch => Operator::NotLikeMatch,
        Sql::PGNotILikeMatch => Operator::NotILikeMatch,
        Sql::Arrow | Sql::LongArrow | Sql::HashArrow | Sql::HashLongArrow => {
            return plan_err!("the operator `{op}` needs JSON on its left");
        }
        other => return find_comparison(other).map_or_else(|| unsupported(format_args!("the operator `{op}`")), Ok),
    })
}
