//! Binds the fields of structs and the elements of arrays: `address.city`, `(row).f1`, `list[2]` and `list[2:3]`.

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Expr, GetFieldAccess, lit, planner::RawFieldAccessExpr},
    sql::sqlparser::ast::{self, AccessExpr, Ident, Subscript},
};

use super::{
    literals::{adopt_type, find_text},
    mistakes::{Condition, reject},
    names::fits_loosely,
    scope::NamedColumn,
    state::Binder,
};
use crate::{
    functions::{call::unsupported, name_type},
    nearest::suggest_column,
    sql::ast::{folded, text},
};

impl Binder<'_> {
    pub(super) fn bind_accesses(&mut self, root: &ast::Expr, mut accesses: &[AccessExpr]) -> Result<Expr> {
        // The parser reads `t.list[1]` as `t`, a field and an element.
        let mut value = if let ast::Expr::Identifier(first) = root {
            let mut parts = vec![first.clone()];
            while let Some((AccessExpr::Dot(ast::Expr::Identifier(part)), rest)) = accesses.split_first() {
                parts.push(part.clone());
                accesses = rest;
            }
            self.bind_name(&parts)?
        } else if let Some(member) = self.bind_member(root, accesses.first())? {
            accesses = &accesses[1..];
            member
        } else {
            self.bind_expr(root)?
        };
        let is_slice = |access: &AccessExpr| matches!(access, AccessExpr::Subscript(Subscript::Slice { .. }));
        // After a slice, PostgreSQL reads `[2]` as `[1:2]`.
        if accesses.windows(2).any(|pair| is_slice(&pair[0]) && matches!(pair[1], AccessExpr::Subscript(_))) {
            return unsupported("a slice of several dimensions");
        }
        for access in accesses {
            value = match access {
                AccessExpr::Subscript(subscript) => self.bind_subscript(value, subscript)?,
                AccessExpr::Dot(ast::Expr::Identifier(name)) => self.select_field(value, name)?,
                AccessExpr::Dot(ast::Expr::Value(name)) => match text(&name.value) {
                    Some(name) => self.access_by_name(value, name)?,
                    None => return unsupported("a number after `.`"),
                },
                AccessExpr::Dot(_) => return unsupported("an expression after `.`"),
            };
        }
        Ok(value)
    }

    /// Binds `(t).name` and `(ROW(..)::t).name` without a struct, which has neither aliases nor logical types.
    fn bind_member(&mut self, root: &ast::Expr, access: Option<&AccessExpr>) -> Result<Option<Expr>> {
        let Some(AccessExpr::Dot(ast::Expr::Identifier(name))) = access else { return Ok(None) };
        if let Some(mut parts) = self.find_row_table(root)? {
            parts.push(name.clone());
            return self.bind_name(&parts).map(Some);
        }
        let Some(row) = self.bind_typed_row(root)? else { return Ok(None) };
        let member = self.pick_column(row.members.iter(), std::slice::from_ref(name))?;
        Ok(member.map(|member| member.value.clone()))
    }

    fn bind_subscript(&mut self, value: Expr, subscript: &Subscript) -> Result<Expr> {
        let access = match subscript {
            Subscript::Index { index } => {
                let key = self.bind_expr(index)?;
                match find_text(&key) {
                    Some(name) if !self.derive_type(&value)?.is_list() => return self.access_by_name(value, name),
                    _ => GetFieldAccess::ListIndex { key: Box::new(adopt_type(key, &DataType::Int64)) },
                }
            }
            Subscript::Slice { lower_bound, upper_bound, stride } => {
                let mut bind_or = |written: &Option<ast::Expr>, default: i64| {
                    written.as_ref().map_or_else(|| Ok(lit(default)), |it| self.bind_expr(it)).map(Box::new)
                };
                GetFieldAccess::ListRange {
                    start: bind_or(lower_bound, 1)?,
                    stop: bind_or(upper_bound, i32::MAX.into())?,
                    stride: bind_or(stride, 1)?,
                }
            }
        };
        self.apply_access(value, access)
    }

    pub(super) fn select_fields(&self, value: Expr, names: &[Ident]) -> Result<Expr> {
        names.iter().try_fold(value, |value, name| self.select_field(value, name))
    }

    /// A name without quotes finds a field in any case, as it finds a column.
    fn select_field(&self, value: Expr, name: &Ident) -> Result<Expr> {
        let exact = folded(name);
        let fields = match self.derive_type(&value)? {
            DataType::Struct(fields) => fields,
            DataType::Map(..) => return self.access_by_name(value, &exact),
            other => {
                let message = format_args!("the type {} has no field `{}`", name_type(&other), name.value);
                return reject(Condition::WrongObjectType, name.span, message);
            }
        };
        let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
        let fitting: Vec<&str> = names.iter().copied().filter(|own| fits_loosely(name, own)).collect();
        match fitting[..] {
            _ if names.contains(&exact.as_str()) => self.access_by_name(value, &exact),
            [only] => self.access_by_name(value, only),
            _ => {
                let near = suggest_column(&name.value, &names);
                reject(Condition::UndefinedColumn, name.span, format_args!("field `{}` is not known{near}", name.value))
            }
        }
    }

    /// Each field of a struct. `None` for a value of another type.
    pub(super) fn split_struct(&mut self, row: &Expr) -> Result<Option<Vec<NamedColumn>>> {
        let DataType::Struct(fields) = self.derive_type(row)? else { return Ok(None) };
        let columns = fields.iter().map(|field| {
            let row = self.copy_expr(row)?;
            Ok(NamedColumn { name: field.name().as_str().into(), value: self.access_by_name(row, field.name())? })
        });
        columns.collect::<Result<_>>().map(Some)
    }

    fn access_by_name(&self, value: Expr, name: &str) -> Result<Expr> {
        self.apply_access(value, GetFieldAccess::NamedStructField { name: ScalarValue::from(name) })
    }

    fn apply_access(&self, expr: Expr, field_access: GetFieldAccess) -> Result<Expr> {
        // DataFusion would turn `(array_agg(x))[2]` into `nth_value`, which knows no DISTINCT. An alias hides the call.
        let expr = if matches!(expr, Expr::AggregateFunction(_)) { expr.alias("array") } else { expr };
        let schema = self.get_schema();
        let parts = RawFieldAccessExpr { expr, field_access };
        self.require_planner("this subscript", parts, |planner, parts| planner.plan_field_access(parts, &schema))
    }
}
