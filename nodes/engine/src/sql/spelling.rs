//! Finds columns with upper-case letters by unquoted names, as `resolve` finds tables: `SELECT Title FROM Album`
//! becomes `SELECT "Title" FROM Album`. A column with exactly the lower-case name wins, as in PostgreSQL.
//! A column of files is also found by the other spellings that it has in them.
//!
//! INVARIANT: columns that a policy hides are not among the candidates, so they change no result and no error.

use std::collections::BTreeSet;

use datafusion::sql::{
    planner::object_name_to_table_reference,
    sqlparser::ast::{Expr, Ident, ObjectName, Select, Statement},
};
use greylag_ports::planner::{Catalog, Grant, PlanRequest, SystemTables};
use greylag_protocol::{MeshError, Result};

use super::{
    ast::{find_arguments, folded, function_name},
    binder::{Column, Relation, Resolver, Scope, bind_names},
    semantics::names::distinct,
    whole_rows::{expand_row, name_expanded},
};
use crate::{
    catalog::{Resolved, resolve},
    trees::take_expr,
};

/// Writes names as their columns spell them. Returns GL1004 for a name that fits several spellings.
pub(crate) fn respell_columns(statement: &mut Statement, request: &PlanRequest) -> Result<()> {
    let mut spelling = Spelling {
        catalog: &request.catalog,
        grant: &request.grant,
        system: request.system.as_ref(),
        in_files: BTreeSet::new(),
        has_respelled: false,
    };
    bind_names(statement, &mut spelling)
}

struct Spelling<'a> {
    catalog: &'a Catalog,
    grant: &'a Grant,
    system: &'a dyn SystemTables,
    /// Pairs of a column and another spelling, of the tables seen so far.
    in_files: BTreeSet<[String; 2]>,
    has_respelled: bool,
}

impl Spelling<'_> {
    fn list_columns(&mut self, name: &ObjectName) -> Option<Vec<Column<()>>> {
        let resolved = resolve(self.catalog, &object_name_to_table_reference(name.clone(), true).ok()?).ok()?;
        let full = Some(resolved.name()).filter(|full| self.grant.covers(full))?;
        let (schema, unsupported) = match &resolved {
            Resolved::Source { source, index } => {
                let table = &source.tables[*index];
                self.in_files.extend(table.columns.list_spellings());
                (table.columns.0.clone(), table.unsupported.as_slice())
            }
            Resolved::System(name) => (self.system.find_schema(name)?, [].as_slice()),
        };
        let hidden = self.grant.obligation(&full).map_or([].as_slice(), |obligation| &obligation.hidden);
        let names = schema.fields().iter().map(|field| field.name()).chain(unsupported.iter().map(|(name, _)| name));
        let visible = names.filter(|name| !hidden.iter().any(|hidden| hidden.column == **name));
        Some(visible.map(|name| Column::untagged(name)).collect())
    }

    /// Returns whether the name is among the candidates, which come scope by scope, the innermost first.
    fn respell<'a>(
        &mut self,
        name: &mut Ident,
        scopes: impl Iterator<Item = impl Iterator<Item = &'a str>>,
    ) -> Result<bool> {
        let exact = folded(name);
        let mut nearest: BTreeSet<&str> = BTreeSet::new();
        let spelled =
            self.in_files.iter().filter(|[_, spelling]| *spelling == exact).map(|[column, _]| column.as_str());
        let meant: BTreeSet<&str> = spelled.chain([exact.as_str()]).collect();
        for candidates in scopes {
            let fits =
                |other: &&str| meant.contains(other) || name.quote_style.is_none() && is_same_word(other, &exact);
            let found: BTreeSet<&str> = candidates.filter(fits).collect();
            if found.contains(exact.as_str()) {
                // `Id` beside an inner `Id` hardly means the outer `id`, although PostgreSQL reads it so.
                return match nearest.contains(name.value.as_str()) {
                    true => Err(report_ambiguity(name, [name.value.as_str(), exact.as_str()].into())),
                    false => Ok(true),
                };
            }
            if nearest.is_empty() {
                nearest = found;
            }
        }
        if nearest.len() > 1 {
            return Err(report_ambiguity(name, nearest));
        }
        let Some(spelling) = nearest.first() else { return Ok(false) };
        (name.value, name.quote_style) = ((*spelling).to_owned(), Some('"'));
        self.has_respelled = true;
        Ok(true)
    }

    fn respell_column(&mut self, name: &mut Ident, table: Option<&str>, scopes: &[Scope<()>]) -> Result<()> {
        // A table hides those of the same name in outer queries.
        let innermost = scopes.iter().rposition(|scope| scope.find_relations(table).next().is_some());
        let scopes = &scopes[table.and(innermost).unwrap_or(0)..];
        let columns = scopes.iter().rev().map(|scope| scope.find_relations(table).flat_map(Relation::columns));
        self.respell(name, columns.map(|columns| columns.map(|column| &*column.name))).map(drop)
    }
}

impl Resolver for Spelling<'_> {
    type Tag = ();

    fn describe_table(&mut self, name: &ObjectName) -> Relation<()> {
        self.list_columns(name).map_or_else(Relation::unknown, Relation::new)
    }

    /// The column follows its table, or comes first. Further parts are fields of a struct.
    fn resolve_column(&mut self, parts: &mut [Ident], scopes: &[Scope<()>]) -> Result<()> {
        for at in (1..parts.len().min(4)).rev() {
            let tables =
                scopes.iter().rev().map(|scope| scope.relations.iter().filter_map(|table| table.name.as_deref()));
            if self.respell(&mut parts[at - 1], tables)? {
                let table = folded(&parts[at - 1]);
                return self.respell_column(&mut parts[at], Some(&table), scopes);
            }
        }
        parts.first_mut().map_or(Ok(()), |name| self.respell_column(name, None, scopes))
    }

    fn rewrite_expression(&mut self, expr: &mut Expr, scopes: &[Scope<()>]) {
        while let Some(chosen) = choose_column_or_alias(expr, scopes) {
            *expr = chosen;
        }
        expand_row(expr, scopes);
    }

    /// `SELECT title, "Title"` now has one column twice.
    fn finish_select_list(&mut self, select: &mut Select) {
        name_expanded(select);
        if self.has_respelled {
            distinct(select);
        }
    }
}

/// `snowflake_alias(total, price * pieces)`: Snowflake reads a name as an alias of the select list if no column has it.
fn choose_column_or_alias(expr: &mut Expr, scopes: &[Scope<()>]) -> Option<Expr> {
    let Expr::Function(call) = expr else { return None };
    if function_name(&call.name) != "snowflake_alias" {
        return None;
    }
    let [name, aliased] = <[&mut Expr; 2]>::try_from(find_arguments(call).collect::<Vec<_>>()).ok()?;
    let Expr::Identifier(wanted) = &*name else { return None };
    let exact = folded(wanted);
    let mut columns = scopes.last()?.find_relations(None).flat_map(Relation::columns);
    let is_column =
        columns.any(|it| *it.name == *exact || wanted.quote_style.is_none() && is_same_word(&it.name, &exact));
    Some(take_expr(if is_column { name } else { aliased }))
}

fn is_same_word(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || !b.is_ascii() && a.to_lowercase() == b.to_lowercase()
}

fn report_ambiguity(name: &Ident, spellings: BTreeSet<&str>) -> MeshError {
    let quoted: Vec<String> = spellings.into_iter().map(|name| format!("`{}`", Ident::with_quote('"', name))).collect();
    MeshError::invalid_statement(format!("`{name}` is ambiguous: write {}", quoted.join(" or ")))
}
