//! Binds the items of a select list, and expands `*`.

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::Expr,
    sql::sqlparser::{
        ast::{
            self, ExceptSelectItem, ExcludeSelectItem, Ident, IdentWithAlias, RenameSelectItem, ReplaceSelectElement,
            ReplaceSelectItem, SelectItem, SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
        },
        tokenizer::Span,
    },
};

use super::{
    mistakes::{Condition, locate_name, reject, write_name},
    names::{Found, list_name_parts},
    scope::NamedColumn,
    state::Binder,
};
use crate::{
    error::external,
    functions::call::unsupported,
    limits::{COLUMNS_MAX, spend_steps, too_much},
    sql::{
        ast::{folded, name_parts, strip_brackets},
        semantics::names::{column_name, strip_suffix},
    },
};

impl Binder<'_> {
    pub(super) fn bind_select_list(&mut self, items: &[SelectItem]) -> Result<Vec<NamedColumn>> {
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::UnnamedExpr(expr) => self.bind_item(expr, None, &mut outputs)?,
                SelectItem::ExprWithAlias { expr, alias } => self.bind_item(expr, Some(alias), &mut outputs)?,
                SelectItem::ExprWithAliases { .. } => return unsupported("a column with several aliases"),
                SelectItem::Wildcard(options) => {
                    let columns = self.expand_star(options.wildcard_token.0.span)?;
                    outputs.extend(self.apply_star_options(columns, options)?);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options) => {
                    let columns = self.expand_table_star(&list_name_parts(table)?)?;
                    outputs.extend(self.apply_star_options(columns, options)?);
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), options) => {
                    let Some(columns) = self.expand_row_star(row)? else {
                        return reject(Condition::WrongObjectType, options.wildcard_token.0.span, "`.*` needs a row");
                    };
                    outputs.extend(self.apply_star_options(columns, options)?);
                }
            }
            if outputs.len() > COLUMNS_MAX {
                return Err(external(too_much(format_args!("{COLUMNS_MAX} columns for a `*`"))));
            }
        }
        Ok(outputs)
    }

    fn bind_item(&mut self, expr: &ast::Expr, alias: Option<&Ident>, outputs: &mut Vec<NamedColumn>) -> Result<()> {
        if let ast::Expr::QualifiedWildcard(table, _) = strip_brackets(expr) {
            outputs.extend(self.expand_table_star(&list_name_parts(table)?)?);
            return Ok(());
        }
        let value = self.bind_root(expr)?;
        let name = match (alias, name_parts(expr)) {
            (Some(alias), _) => folded(alias),
            (None, Some(parts)) => self.spell_name(parts)?,
            (None, None) => match &value {
                Expr::ScalarSubquery(query) => strip_suffix(query.subquery.schema().field(0).name()).to_owned(),
                _ => column_name(expr),
            },
        };
        self.add_output(NamedColumn { name: name.into(), value }, outputs)
    }

    /// Adds one column, or one for each field where `unnest` gets a struct.
    pub(super) fn add_output(&mut self, output: NamedColumn, outputs: &mut Vec<NamedColumn>) -> Result<()> {
        match &output.value {
            Expr::Unnest(call) if matches!(self.derive_type(&call.expr)?, DataType::Struct(_)) => {
                for NamedColumn { name, value } in self.split_struct(&call.expr)?.unwrap_or_default() {
                    outputs.push(NamedColumn { name: format!("{}.{name}", call.expr.schema_name()).into(), value });
                }
            }
            _ => outputs.push(output),
        }
        Ok(())
    }

    /// The columns of `*`.
    pub(super) fn expand_star(&mut self, span: Span) -> Result<Vec<NamedColumn>> {
        if self.scope.namespace.column_runs.is_empty() {
            return reject(Condition::SyntaxError, span, "`*` needs a table in FROM");
        }
        self.withheld.note_star(&self.scope.namespace.relations);
        let columns = self.scope.namespace.list_columns().cloned().collect();
        self.refer_to_all(self.get_depth(), columns, span)
    }

    /// The columns of `(row).*`. Returns `None` for a value that is no row.
    fn expand_row_star(&mut self, row: &ast::Expr) -> Result<Option<Vec<NamedColumn>>> {
        if let Some(table) = self.find_row_table(row)? {
            return self.expand_table_star(&table).map(Some);
        }
        if let Some(typed) = self.bind_typed_row(row)? {
            return Ok(Some(typed.members));
        }
        let row = self.bind_root(row)?;
        self.split_struct(&row)
    }

    /// The columns of `t.*`.
    pub(super) fn expand_table_star(&mut self, table: &[Ident]) -> Result<Vec<NamedColumn>> {
        let Found { depth, item: relation } = self.require_relation(table)?;
        self.withheld.note_star(std::slice::from_ref(&relation));
        self.refer_to_all(depth, relation.columns.to_vec(), locate_name(table))
    }

    fn refer_to_all(&mut self, depth: usize, columns: Vec<NamedColumn>, span: Span) -> Result<Vec<NamedColumn>> {
        spend_steps(columns.len());
        let referred = columns.into_iter().map(|NamedColumn { name, value }| {
            let value = self.refer_to(depth, value, &[Ident::with_span(span, &*name)])?;
            Ok(NamedColumn { name, value })
        });
        referred.collect()
    }

    pub(super) fn apply_star_options(
        &mut self,
        mut columns: Vec<NamedColumn>,
        options: &WildcardAdditionalOptions,
    ) -> Result<Vec<NamedColumn>> {
        let WildcardAdditionalOptions {
            wildcard_token: _,
            opt_ilike,
            opt_exclude,
            opt_except,
            opt_replace,
            opt_rename,
            opt_alias,
        } = options;
        if opt_ilike.is_some() {
            return unsupported("`* ILIKE`");
        }
        if opt_alias.is_some() {
            return unsupported("an alias for `*`");
        }
        let excluded = match opt_exclude {
            Some(ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
            Some(ExcludeSelectItem::Multiple(names)) => names,
            None => &[],
        };
        let mut omitted = excluded.iter().map(list_name_parts).collect::<Result<Vec<_>>>()?;
        if let Some(ExceptSelectItem { first_element, additional_elements }) = opt_except {
            omitted.extend(std::iter::once(first_element).chain(additional_elements).map(|name| vec![name.clone()]));
        }
        for name in omitted {
            columns.remove(self.find_starred(&columns, &name)?);
        }
        for item in opt_replace.iter().flat_map(|ReplaceSelectItem { items }| items) {
            let ReplaceSelectElement { expr, column_name, as_keyword: _ } = item.as_ref();
            let position = self.find_starred(&columns, std::slice::from_ref(column_name))?;
            columns[position].value = self.bind_root(expr)?;
        }
        let renamed = match opt_rename {
            Some(RenameSelectItem::Single(name)) => std::slice::from_ref(name),
            Some(RenameSelectItem::Multiple(names)) => names,
            None => &[],
        };
        let mut new_names = Vec::new();
        for IdentWithAlias { ident, alias } in renamed {
            new_names.push((self.find_starred(&columns, std::slice::from_ref(ident))?, folded(alias)));
        }
        for (position, name) in new_names {
            columns[position].name = name.into();
        }
        Ok(columns)
    }

    /// The position of the column that an option of `*` names.
    fn find_starred(&mut self, columns: &[NamedColumn], name: &[Ident]) -> Result<usize> {
        let position = if let [_] = name {
            let found = self.pick_column(columns.iter(), name)?;
            found.and_then(|found| columns.iter().position(|column| std::ptr::eq(column, found)))
        } else {
            let value = self.bind_name(name)?;
            columns.iter().position(|column| column.value == value)
        };
        let Some(position) = position else {
            let message = format_args!("column `{}` is not known among those of `*`", write_name(name));
            return reject(Condition::UndefinedColumn, locate_name(name), message);
        };
        Ok(position)
    }
}
