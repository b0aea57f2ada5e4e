//! Binds an expression by its kind. Each kind that the parser has is either bound or refused by name here.

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::{Between, Case, Expr, Like, Operator, expr::SetQuantifier, lit, planner::RawDictionaryExpr},
    sql::sqlparser::ast::{
        self, Array, BinaryOperator, CaseWhen, CeilFloorKind, DateTimeField, DictionaryField, Expr as Sql, Map,
        MapEntry, Spanned, TrimWhereField,
    },
};

use super::{
    literals::adopt_type,
    mistakes::{Condition, reject},
    names::list_name_parts,
    state::Binder,
};
use crate::{
    analyzer::semantics::truth::convert_flag,
    functions::{call::unsupported, name_type},
    limits::spend_steps,
    sql::{ast::strip_brackets, row_types::is_typed_row},
};

impl Binder<'_> {
    /// Binds an expression that is no operand of another.
    pub(super) fn bind_root(&mut self, written: &Sql) -> Result<Expr> {
        let bound = self.bind_expr(written)?;
        self.type_placeholders(bound)
    }

    /// Binds the condition of WHERE, ON, HAVING or QUALIFY, where unknown counts as false.
    pub(super) fn bind_filter(&mut self, written: &Sql) -> Result<Expr> {
        let bound = match strip_brackets(written) {
            Sql::BinaryOp { left, op: BinaryOperator::And, right } => {
                return Ok(self.bind_filter(left)?.and(self.bind_filter(right)?));
            }
            Sql::InSubquery { expr, subquery, negated: false } if self.is_row(expr)? => {
                self.find_equal_row(expr, subquery)?
            }
            other => self.bind_condition(other)?,
        };
        self.type_placeholders(bound)
    }

    /// Binds an expression that has to be a boolean. MariaDB's booleans are numbers of one byte, which are true unless
    /// they are 0. Wider numbers are refused, as in PostgreSQL.
    pub(super) fn bind_condition(&mut self, written: &Sql) -> Result<Expr> {
        let bound = adopt_type(self.bind_expr(written)?, &DataType::Boolean);
        let may_have_any_type = matches!(
            strip_brackets(written),
            Sql::Identifier(_) | Sql::CompoundIdentifier(_) | Sql::Function(_) | Sql::Subquery(_)
        );
        if !may_have_any_type && self.operand_types.is_none() {
            return Ok(bound);
        }
        match self.derive_type(&bound)? {
            DataType::Boolean | DataType::Null => Ok(bound),
            other => {
                if let Some(condition) = convert_flag(&bound, &other) {
                    return Ok(condition);
                }
                let message = format_args!("a condition must be of the type boolean, not {}", name_type(&other));
                reject(Condition::DatatypeMismatch, written.span(), message)
            }
        }
    }

    pub(super) fn bind_list<'e>(&mut self, written: impl IntoIterator<Item = &'e Sql>) -> Result<Vec<Expr>> {
        written.into_iter().map(|expr| self.bind_expr(expr)).collect()
    }

    fn bind_boxed(&mut self, written: &Sql) -> Result<Box<Expr>> {
        self.bind_expr(written).map(Box::new)
    }

    pub(super) fn bind_expr(&mut self, written: &Sql) -> Result<Expr> {
        spend_steps(1);
        let written = strip_brackets(written);
        let earlier_operands = self.operand_types.as_ref().map(Vec::len);
        let bound = match written {
            // Chains of operators are the deepest trees, so they avoid the large stack frame of `bind_kind`.
            Sql::BinaryOp { left, op, right } => self.bind_operator(left, op, right),
            other => self.bind_kind(other).map(|bound| self.settle_result_type(bound)),
        };
        if let Ok(bound) = &bound {
            self.check_operand_rows(bound)?;
        }
        match earlier_operands {
            Some(earlier_operands) => self.diagnose_types(bound, written, earlier_operands),
            None => bound,
        }
    }

    fn bind_kind(&mut self, written: &Sql) -> Result<Expr> {
        match written {
            _ if is_typed_row(written) => self.bind_row(written).and_then(|row| self.make_struct(row)),
            Sql::Identifier(name) => self.bind_name(std::slice::from_ref(name)),
            Sql::CompoundIdentifier(parts) => self.bind_name(parts),
            Sql::CompoundFieldAccess { root, access_chain } => self.bind_accesses(root, access_chain),
            Sql::QualifiedWildcard(table, _) => self.bind_whole_row(&list_name_parts(table)?),
            Sql::Nested(inner) => self.bind_expr(inner),
            Sql::Value(value) => self.bind_literal(value),
            Sql::Interval(interval) => self.bind_interval(interval),
            Sql::TypedString(ast::TypedString { data_type, value, uses_odbc_syntax: _ }) => {
                self.bind_cast(&Sql::Value(value.clone()), data_type, &ast::CastKind::Cast)
            }
            Sql::Cast { kind, expr, data_type, array: false, format: None } => self.bind_cast(expr, data_type, kind),
            Sql::Cast { .. } => unsupported("CAST with FORMAT or ARRAY"),
            Sql::Function(call) => self.bind_call(call),
            Sql::UnaryOp { op, expr } => self.bind_unary(op, expr),
            Sql::BinaryOp { left, op, right } => self.bind_operator(left, op, right),
            Sql::IsNull(value) => self.bind_null_test(value, Expr::is_null),
            Sql::IsNotNull(value) => self.bind_null_test(value, Expr::is_not_null),
            Sql::IsTrue(value) => self.bind_condition(value).map(Expr::is_true),
            Sql::IsNotTrue(value) => self.bind_condition(value).map(Expr::is_not_true),
            Sql::IsFalse(value) => self.bind_condition(value).map(Expr::is_false),
            Sql::IsNotFalse(value) => self.bind_condition(value).map(Expr::is_not_false),
            Sql::IsUnknown(value) => self.bind_condition(value).map(Expr::is_unknown),
            Sql::IsNotUnknown(value) => self.bind_condition(value).map(Expr::is_not_unknown),
            Sql::IsDistinctFrom(left, right) => self.bind_distinctness(left, Operator::IsDistinctFrom, right),
            Sql::IsNotDistinctFrom(left, right) => self.bind_distinctness(left, Operator::IsNotDistinctFrom, right),
            Sql::InList { expr, list, negated } => self.bind_in_list(expr, list, *negated),
            Sql::Between { expr, negated, low, high } => self.bind_between(expr, *negated, low, high),
            // `sql::semantics` has rewritten the forms of these that the mesh supports.
            Sql::Like { negated, any: false, expr, pattern, escape_char: None } => {
                self.bind_like(expr, *negated, pattern)
            }
            Sql::ILike { negated, any: false, expr, pattern, escape_char: None } => {
                Ok(Expr::Like(Like::new(*negated, self.bind_boxed(expr)?, self.bind_boxed(pattern)?, None, true)))
            }
            Sql::Like { .. } | Sql::ILike { .. } => unsupported("LIKE ANY with ESCAPE"),
            Sql::SimilarTo { .. } => unsupported("SIMILAR TO in this place"),
            Sql::Subquery(query) => self.bind_scalar_subquery(query),
            Sql::Exists { subquery, negated } => self.bind_exists(subquery, *negated),
            Sql::InSubquery { expr, subquery, negated } => self.bind_in_subquery(expr, subquery, *negated),
            Sql::AnyOp { left, compare_op, right, is_some: _ } => {
                self.bind_quantified(left, compare_op, SetQuantifier::Any, right)
            }
            Sql::AllOp { left, compare_op, right } => self.bind_quantified(left, compare_op, SetQuantifier::All, right),
            Sql::Case { case_token: _, end_token: _, operand, conditions, else_result } => {
                self.bind_case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Sql::Tuple(members) => self.bind_members(members).and_then(|members| self.make_row(members)),
            Sql::Struct { values, fields } if fields.is_empty() => self.bind_struct(values),
            Sql::Struct { .. } => unsupported("STRUCT with types"),
            Sql::Array(Array { elem, named: _ }) => self.bind_array(elem),
            Sql::Dictionary(fields) => self.bind_dictionary(fields),
            Sql::Map(Map { entries }) => {
                let parts = self.bind_list(entries.iter().flat_map(|MapEntry { key, value }| [&**key, &**value]))?;
                self.require_planner("MAP", parts, |planner, parts| planner.plan_make_map(parts))
            }
            Sql::AtTimeZone { timestamp, time_zone } => self.bind_as_call("timezone", [&**time_zone, timestamp]),
            Sql::Extract { field, syntax: _, expr } => {
                let args = vec![lit(field.to_string()), self.bind_expr(expr)?];
                self.require_planner("EXTRACT", args, |planner, args| planner.plan_extract(args))
            }
            Sql::Ceil { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
                self.bind_as_call("ceil", [&**expr])
            }
            Sql::Floor { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
                self.bind_as_call("floor", [&**expr])
            }
            Sql::Ceil { .. } | Sql::Floor { .. } => unsupported("CEIL or FLOOR with a scale or a unit"),
            Sql::Position { expr, r#in } => self.bind_as_call("strpos", [&**r#in, expr]),
            Sql::Substring { expr, substring_from, substring_for, special: _, shorthand } => {
                self.bind_substring(expr, substring_from.as_deref(), substring_for.as_deref(), *shorthand)
            }
            Sql::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "ltrim",
                    Some(TrimWhereField::Trailing) => "rtrim",
                    Some(TrimWhereField::Both) | None => "btrim",
                };
                let characters = trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                self.bind_as_call(name, std::iter::once(&**expr).chain(characters))
            }
            Sql::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let args = [&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref());
                self.bind_as_call("overlay", args)
            }
            Sql::GroupingSets(_) | Sql::Cube(_) | Sql::Rollup(_) => unsupported("a grouping set outside of GROUP BY"),
            Sql::Wildcard(_) => unsupported("`*` as a value"),
            Sql::Named { .. } => unsupported("a named value outside of STRUCT"),
            Sql::JsonAccess { .. } => unsupported("the operator `:`"),
            Sql::IsNormalized { .. } => unsupported("IS NORMALIZED"),
            Sql::InUnnest { .. } => unsupported("IN UNNEST"),
            Sql::RLike { .. } => unsupported("RLIKE or REGEXP"),
            Sql::Convert { .. } => unsupported("CONVERT"),
            Sql::Collate { .. } => unsupported("COLLATE"),
            Sql::Prefixed { .. } => unsupported("a character set before a string"),
            Sql::MatchAgainst { .. } => unsupported("MATCH AGAINST"),
            Sql::OuterJoin(_) => unsupported("the outer join `(+)`"),
            Sql::Prior(_) => unsupported("PRIOR"),
            Sql::Lambda(_) => unsupported("a lambda function"),
            Sql::MemberOf(_) => unsupported("MEMBER OF"),
        }
    }

    fn bind_as_call<'e>(&mut self, name: &str, args: impl IntoIterator<Item = &'e Sql>) -> Result<Expr> {
        let args = self.bind_list(args)?;
        self.call_function(name, args)
    }

    /// A quoted number is a position in `substr`, and a pattern in `substring`.
    fn bind_substring(
        &mut self,
        text: &Sql,
        from: Option<&Sql>,
        length: Option<&Sql>,
        is_substr: bool,
    ) -> Result<Expr> {
        let mut args = self.bind_list(std::iter::once(text).chain(from).chain(length))?;
        if from.is_none() && length.is_some() {
            args.insert(1, lit(1_i64));
        }
        if is_substr {
            for number in &mut args[1..] {
                *number = adopt_type(std::mem::take(number), &DataType::Int32);
            }
        }
        self.require_planner("SUBSTRING", args, |planner, args| planner.plan_substring(args))
    }

    fn bind_like(&mut self, value: &Sql, is_negated: bool, pattern: &Sql) -> Result<Expr> {
        let mut value = self.bind_expr(value)?;
        let mut pattern = self.bind_expr(pattern)?;
        if self.derive_type(&value)?.is_binary() {
            pattern = adopt_type(pattern, &DataType::Binary);
        }
        if self.derive_type(&pattern)?.is_binary() {
            value = self.call_function("bytes_as_letters", vec![value])?;
            pattern = self.call_function("bytes_as_letters", vec![pattern])?;
        }
        Ok(Expr::Like(Like::new(is_negated, Box::new(value), Box::new(pattern), None, false)))
    }

    fn bind_between(&mut self, value: &Sql, is_negated: bool, low: &Sql, high: &Sql) -> Result<Expr> {
        if self.is_row(value)? {
            let above = self.bind_operator(value, &BinaryOperator::GtEq, low)?;
            let within = above.and(self.bind_operator(value, &BinaryOperator::LtEq, high)?);
            return Ok(if is_negated { !within } else { within });
        }
        let mut value = self.bind_boxed(value)?;
        let mut low = Box::new(self.bind_compared(low)?);
        let mut high = Box::new(self.bind_compared(high)?);
        self.adopt_compared(vec![&mut value, &mut low, &mut high])?;
        Ok(Expr::Between(Between::new(value, is_negated, low, high)))
    }

    fn bind_case(&mut self, operand: Option<&Sql>, branches: &[CaseWhen], otherwise: Option<&Sql>) -> Result<Expr> {
        let operand = operand.map(|operand| self.bind_boxed(operand)).transpose()?;
        let mut bound = Vec::with_capacity(branches.len());
        for CaseWhen { condition, result } in branches {
            let when = if operand.is_some() { self.bind_expr(condition)? } else { self.bind_condition(condition)? };
            bound.push((Box::new(when), self.bind_boxed(result)?));
        }
        let otherwise = otherwise.map(|result| self.bind_boxed(result)).transpose()?;
        let mut case = Case::new(operand, bound, otherwise);
        let compared = case.expr.iter_mut().chain(case.when_then_expr.iter_mut().map(|(when, _)| when));
        self.adopt_compared(compared.map(Box::as_mut).collect())?;
        let results = case.when_then_expr.iter_mut().map(|(_, result)| result).chain(&mut case.else_expr);
        self.adopt_literals(results.map(Box::as_mut).collect())?;
        Ok(Expr::Case(case))
    }

    fn bind_array(&mut self, elements: &[Sql]) -> Result<Expr> {
        let mut elements = self.bind_list(elements)?;
        self.adopt_literals(elements.iter_mut().collect())?;
        self.call_function("make_array", elements)
    }

    fn bind_dictionary(&mut self, fields: &[DictionaryField]) -> Result<Expr> {
        let mut parts = RawDictionaryExpr { keys: Vec::new(), values: Vec::new() };
        for DictionaryField { key, value } in fields {
            parts.keys.push(lit(&key.value));
            parts.values.push(self.bind_expr(value)?);
        }
        let schema = self.get_schema();
        self.require_planner("this struct", parts, |planner, parts| planner.plan_dictionary_literal(parts, &schema))
    }

    fn bind_struct(&mut self, values: &[Sql]) -> Result<Expr> {
        let mut args = Vec::with_capacity(2 * values.len());
        for (position, value) in values.iter().enumerate() {
            args.extend(match value {
                Sql::Named { expr, name } => [lit(&name.value), self.bind_expr(expr)?],
                unnamed => [lit(format!("c{position}")), self.bind_expr(unnamed)?],
            });
        }
        self.call_function("named_struct", args)
    }
}
