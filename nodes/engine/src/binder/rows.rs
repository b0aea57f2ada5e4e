//! Binds rows: `(a, b)`, `ROW(a, t.*)`, and the whole row of a table, `t` or `t.*`.
//!
//! As a value, a row is a struct. Two rows that are written out are compared member by member, where NULL is unknown.
//! In a comparison with a whole row or a struct, NULL equals NULL and sorts last. Both are PostgreSQL's rules.

use std::collections::BTreeSet;

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::{Expr, ExprSchemable, Operator, binary_expr, cast, lit, when},
    sql::sqlparser::ast::{self, BinaryOperator, FunctionArg, FunctionArgExpr, Ident, Spanned},
};

use super::{
    mistakes::{Condition, reject},
    names::{Found, list_name_parts},
    operators::join_conditions,
    scope::NamedColumn,
    state::Binder,
};
use crate::{
    error::external,
    functions::{call::unsupported, row_marks::mark_members},
    limits::too_much,
    sql::{
        ast::{find_plain_arguments, function_name, strip_brackets},
        row_types::is_typed_row,
    },
};

/// Most members of rows that are compared by `<` or the like: each adds levels to the condition.
const ORDERED_MEMBERS_MAX: usize = 250;

/// A row, taken apart.
#[derive(Clone)]
pub(super) struct Row {
    pub(super) members: Vec<NamedColumn>,
    /// A value that is NULL where the row as a whole is NULL, and false elsewhere. `None` if the row never is.
    pub(super) marker: Option<Expr>,
    /// Whether the statement lists its members.
    pub(super) is_written_out: bool,
}

impl Row {
    /// A row that is written out. Its members are called `f1`, `f2` and so on.
    pub(super) fn new(values: Vec<Expr>) -> Self {
        let members = (1..).zip(values).map(|(number, value)| NamedColumn { name: format!("f{number}").into(), value });
        Self { members: members.collect(), marker: None, is_written_out: true }
    }
}

impl Binder<'_> {
    /// Whether an expression is written as a row, or names a table.
    pub(super) fn is_row(&self, written: &ast::Expr) -> Result<bool> {
        Ok(match strip_brackets(written) {
            typed if is_typed_row(typed) => true,
            ast::Expr::Tuple(_) => true,
            ast::Expr::Function(call) => function_name(&call.name) == "row" && find_plain_arguments(call).is_some(),
            other => self.find_row_table(other)?.is_some(),
        })
    }

    /// The table whose whole row an expression stands for. A column of the same name wins, unless `.*` follows.
    pub(super) fn find_row_table(&self, written: &ast::Expr) -> Result<Option<Vec<Ident>>> {
        match strip_brackets(written) {
            ast::Expr::QualifiedWildcard(table, _) => list_name_parts(table).map(Some),
            ast::Expr::Identifier(name) => {
                let relations = self.find_relations(std::slice::from_ref(name));
                let is_table = relations.is_some_and(|found| found.item.iter().all(|it| !it.is_scalar));
                Ok((is_table && self.find_column(name)?.is_none()).then(|| vec![name.clone()]))
            }
            _ => Ok(None),
        }
    }

    /// Binds an expression that has to be a row.
    pub(super) fn bind_row(&mut self, written: &ast::Expr) -> Result<Row> {
        if let Some(table) = self.find_row_table(written)? {
            return self.read_table_row(&table);
        }
        if let Some(row) = self.bind_typed_row(written)? {
            return Ok(row);
        }
        match strip_brackets(written) {
            ast::Expr::Tuple(members) => self.bind_members(members).map(Row::new),
            ast::Expr::Function(call) if self.is_row(written)? => {
                self.bind_row_arguments(find_plain_arguments(call).unwrap_or_default()).map(Row::new)
            }
            other => {
                let value = self.bind_expr(other)?;
                let reject_value =
                    || reject(Condition::UndefinedFunction, other.span(), "a row can only be compared with a row");
                self.split_row(value)?.map_or_else(reject_value, Ok)
            }
        }
    }

    /// A struct as a row. `None` for a value of another type.
    pub(super) fn split_row(&mut self, value: Expr) -> Result<Option<Row>> {
        let Some(members) = self.split_struct(&value)? else { return Ok(None) };
        let marker = when(value.is_not_null(), lit(false)).end()?;
        Ok(Some(Row { members, marker: Some(marker), is_written_out: false }))
    }

    /// Binds a list of values in which `t.*` stands for each column of `t`.
    pub(super) fn bind_members(&mut self, members: &[ast::Expr]) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(members.len());
        for member in members {
            match member {
                ast::Expr::QualifiedWildcard(table, _) => values.extend(self.list_table_values(table)?),
                other => values.push(self.bind_expr(other)?),
            }
        }
        Ok(values)
    }

    pub(super) fn bind_row_arguments(&mut self, args: &[FunctionArg]) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            values.extend(match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => self.bind_members(std::slice::from_ref(value))?,
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => self.list_table_values(table)?,
                _ => return unsupported("a named argument or `*` in ROW"),
            });
        }
        Ok(values)
    }

    fn list_table_values(&mut self, table: &ast::ObjectName) -> Result<Vec<Expr>> {
        Ok(self.expand_table_star(&list_name_parts(table)?)?.into_iter().map(|column| column.value).collect())
    }

    pub(super) fn read_table_row(&mut self, table: &[Ident]) -> Result<Row> {
        let mut members = self.expand_table_star(table)?;
        let relation = self.require_relation(table)?.item;
        for (member, name) in members.iter_mut().zip(relation.member_names.iter()) {
            member.name.clone_from(name);
        }
        Ok(Row { members, marker: self.find_marker(table)?, is_written_out: false })
    }

    /// See [`Row::marker`]. A relation that needs a marker gets it when the statement is bound again.
    fn find_marker(&mut self, table: &[Ident]) -> Result<Option<Expr>> {
        let Found { depth, item: relation } = self.require_relation(table)?;
        if !relation.may_be_missing {
            return Ok(None);
        }
        if relation.id.is_null() {
            return unsupported(format_args!("the whole row of `{}` in an outer join", relation.name));
        }
        self.marked_relations.insert(relation.id);
        relation.marker.map(|marker| self.refer_to(depth, marker, table)).transpose()
    }

    /// The name of a table as a value. For a function with one column, it is that column.
    pub(super) fn bind_whole_row(&mut self, table: &[Ident]) -> Result<Expr> {
        let Found { depth, item: relation } = self.require_relation(table)?;
        if let (true, [only]) = (relation.is_scalar, &relation.columns[..]) {
            return self.refer_to(depth, only.value.clone(), table);
        }
        let row = self.read_table_row(table)?;
        self.make_struct(row)
    }

    pub(super) fn make_row(&mut self, values: Vec<Expr>) -> Result<Expr> {
        self.make_struct(Row::new(values))
    }

    pub(super) fn make_struct(&mut self, row: Row) -> Result<Expr> {
        if row.members.is_empty() {
            return unsupported("a row without values");
        }
        let schema = self.get_schema();
        let mut names = BTreeSet::new();
        let mut fields = Vec::with_capacity(row.members.len());
        let mut args = Vec::with_capacity(2 * row.members.len());
        for (number, NamedColumn { name, value }) in (1..).zip(row.members) {
            // The fields of a struct need different names.
            let name = if names.contains(&*name) { format!("{name}:{number}") } else { name.to_string() };
            let (_, field) = value.to_field(&schema)?;
            fields.push(field);
            args.extend([lit(&name), value]);
            names.insert(name);
        }
        self.row_shapes.insert(names);
        let made = self.call_function("named_struct", args)?;
        unless_missing(mark_members(made, &fields), row.marker)
    }

    /// Whether a value is a row that the statement has made, and not a struct of a file.
    fn is_made_row(&self, value: &Expr) -> bool {
        if self.row_shapes.is_empty() {
            return false;
        }
        matches!(self.derive_type(value), Ok(DataType::Struct(fields)) if self.is_row_shape(&fields))
    }

    /// Makes a text of a row that `||` joins with a text.
    pub(super) fn write_joined_row(&self, sides: &mut [Expr; 2]) {
        for (row, other) in [(0, 1), (1, 0)] {
            if self.is_made_row(&sides[row]) && self.derive_type(&sides[other]).is_ok_and(|found| found.is_string()) {
                sides[row] = cast(std::mem::take(&mut sides[row]), DataType::Utf8);
            }
        }
    }

    /// Writes a row as a JSON object. Unlike a struct, it may have two members of one name.
    pub(super) fn make_json_object(&self, row: Row) -> Result<Expr> {
        let mut args = vec![row.marker.unwrap_or_else(|| lit(false))];
        for NamedColumn { name, value } in row.members {
            args.extend([lit(&*name), value]);
        }
        self.call_function("json_of_row", args)
    }

    /// A row is NULL if all its members are, and it is not NULL if none is.
    pub(super) fn bind_null_test(&mut self, value: &ast::Expr, test: fn(Expr) -> Expr) -> Result<Expr> {
        let members = if self.is_row(value)? {
            self.bind_row(value)?.members
        } else {
            let value = self.bind_expr(value)?;
            if !self.is_made_row(&value) {
                return Ok(test(value));
            }
            self.split_struct(&value)?.unwrap_or_default()
        };
        let tests = members.into_iter().map(|member| test(member.value));
        Ok(join_conditions(tests.collect(), Expr::and).unwrap_or_else(|| lit(true)))
    }

    /// Binds `IS DISTINCT FROM` and `IS NOT DISTINCT FROM`.
    pub(super) fn bind_distinctness(&mut self, left: &ast::Expr, op: Operator, right: &ast::Expr) -> Result<Expr> {
        if !self.is_row(left)? || !self.is_row(right)? {
            let mut left = self.bind_expr(left)?;
            let mut right = self.bind_expr(right)?;
            self.adopt_literals(vec![&mut left, &mut right])?;
            return Ok(binary_expr(left, op, right));
        }
        let rows = [self.bind_row(left)?, self.bind_row(right)?];
        let markers = rows.each_ref().map(|row| row.marker.clone().unwrap_or_else(|| lit(false)));
        let pairs = pair_members(rows, left)?.into_iter().chain([markers]);
        let tests = pairs.map(|[left, right]| binary_expr(left, op, right)).collect();
        let join = if op == Operator::IsDistinctFrom { Expr::or } else { Expr::and };
        Ok(join_conditions(tests, join).unwrap_or_default())
    }

    pub(super) fn bind_row_comparison(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> Result<Expr> {
        if let ast::Expr::Subquery(query) = strip_brackets(right) {
            return self.compare_with_only_row(left, op, query);
        }
        let rows = [self.bind_row(left)?, self.bind_row(right)?];
        self.compare_rows(rows, op, left)
    }

    /// Binds `row IN (row, ..)`.
    pub(super) fn bind_row_list(&mut self, value: &ast::Expr, list: &[ast::Expr]) -> Result<Expr> {
        let row = self.bind_row(value)?;
        let mut matches = Vec::with_capacity(list.len());
        for item in list {
            row.members.iter().try_for_each(|member| self.copy_expr(&member.value).map(drop))?;
            let rows = [row.clone(), self.bind_row(item)?];
            matches.push(self.compare_rows(rows, &BinaryOperator::Eq, item)?);
        }
        Ok(join_conditions(matches, Expr::or).unwrap_or_else(|| lit(false)))
    }

    /// `written` is where errors point.
    pub(super) fn compare_rows(&mut self, rows: [Row; 2], op: &BinaryOperator, written: &ast::Expr) -> Result<Expr> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let orders_nulls = rows.iter().any(|row| !row.is_written_out);
        let markers = rows.each_ref().map(|row| row.marker.clone());
        let mut pairs = pair_members(rows, written)?;
        let compared = match op {
            Eq | NotEq => {
                let tests = pairs.into_iter().map(|pair| self.compare_members(pair, &Eq, orders_nulls));
                let equal = join_conditions(tests.collect::<Result<_>>()?, Expr::and).unwrap_or_else(|| lit(true));
                if *op == Eq { equal } else { !equal }
            }
            _ if pairs.len() > ORDERED_MEMBERS_MAX => {
                let what = format_args!("{ORDERED_MEMBERS_MAX} values in rows that are compared by `{op}`");
                return Err(external(too_much(what)));
            }
            // The first members that differ decide. Only the last ones are compared by the operator itself.
            Lt | LtEq | Gt | GtEq => {
                let strict = if matches!(op, Lt | LtEq) { Lt } else { Gt };
                let Some(last) = pairs.pop() else { return unsupported("a row without values") };
                let mut decided = self.compare_members(last, op, orders_nulls)?;
                for pair in pairs.into_iter().rev() {
                    let copy = [self.copy_expr(&pair[0])?, self.copy_expr(&pair[1])?];
                    let ties = self.compare_members(copy, &Eq, orders_nulls)?;
                    decided = self.compare_members(pair, &strict, orders_nulls)?.or(ties.and(decided));
                }
                decided
            }
            _ => return unsupported(format_args!("`{op}` of rows")),
        };
        markers.into_iter().try_fold(compared, unless_missing)
    }

    fn compare_members(&mut self, [left, right]: [Expr; 2], op: &BinaryOperator, orders_nulls: bool) -> Result<Expr> {
        self.check_rows([&left, &right])?;
        if !orders_nulls {
            return self.apply_operator(left, op, right);
        }
        if *op == BinaryOperator::Eq {
            return Ok(binary_expr(left, Operator::IsNotDistinctFrom, right));
        }
        let [left_is_null, right_is_null] = [self.copy_expr(&left)?, self.copy_expr(&right)?].map(Expr::is_null);
        let by_nulls = self.apply_operator(left_is_null, op, right_is_null)?;
        self.call_function("coalesce", vec![self.apply_operator(left, op, right)?, by_nulls])
    }
}

/// The value, or NULL where the row with this marker is NULL.
fn unless_missing(value: Expr, marker: Option<Expr>) -> Result<Expr> {
    match marker {
        Some(marker) => when(marker.is_not_null(), value).end(),
        None => Ok(value),
    }
}

fn pair_members(rows: [Row; 2], written: &ast::Expr) -> Result<Vec<[Expr; 2]>> {
    let [left, right] = rows.map(|row| row.members);
    if left.len() != right.len() {
        let message = format_args!("a row of {} values is compared with a row of {}", left.len(), right.len());
        return reject(Condition::SyntaxError, written.span(), message);
    }
    Ok(left.into_iter().zip(right).map(|(left, right)| [left.value, right.value]).collect())
}
