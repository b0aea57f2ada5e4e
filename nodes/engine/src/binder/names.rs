//! Resolves a name to a column or to a whole row.
//!
//! The innermost scope that has the name wins, as in PostgreSQL. Only a name that PostgreSQL would not find is looked
//! up further: among the aliases of the select list, and then in any case, so that `Title` finds `"Title"`.
//!
//! INVARIANT: columns that a policy hides are in no scope, so they change no result and no error. `withheld` has the
//! exceptions.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{
        DFSchema, ExprSchema, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::Expr,
    sql::sqlparser::ast::{Ident, ObjectName},
};

use super::{
    mistakes::{Condition, locate_name, reject, write_name},
    scope::{Clause, NamedColumn, Relation},
    state::Binder,
};
use crate::{
    functions::call::unsupported,
    limits::spend_steps,
    nearest::{suggest_column, suggestion},
    sql::ast::folded,
    trees::rewriter,
};

/// Comparisons of names that count as one step.
const NAMES_PER_STEP: usize = 64;
/// Most parts of a table's name: source, schema and table.
const TABLE_PARTS_MAX: usize = 3;

/// How strictly a name is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spelling {
    Exact,
    /// A name without quotes fits in any case, and a column of files also by its other spellings in them.
    Loose,
}

/// Something that a name stands for, and the depth of the scope that has it.
pub(super) struct Found<T> {
    pub(super) depth: usize,
    pub(super) item: T,
}

impl Binder<'_> {
    /// Binds `column`, `table.column` or `table`. Further parts are fields of a struct.
    pub(super) fn bind_name(&mut self, parts: &[Ident]) -> Result<Expr> {
        let Some((first, fields)) = parts.split_first() else { return unsupported("an empty name") };
        for length in 1..parts.len().min(TABLE_PARTS_MAX + 1) {
            let Some(Found { depth, item: relations }) = self.find_relations(&parts[..length]) else { continue };
            let columns = relations.iter().flat_map(|relation| relation.columns.iter());
            if let Some(column) = self.pick_column(columns, &parts[..=length])? {
                let value = self.refer_to(depth, column.value.clone(), &parts[..=length])?;
                return self.select_fields(value, &parts[length + 1..]);
            }
        }
        if let Some(Found { depth, item: column }) = self.find_column(first)? {
            let value = self.copy_expr(&column.value)?;
            self.check_placement(&value, first)?;
            let value = self.refer_to(depth, value, &parts[..1])?;
            if fields.is_empty() || self.derive_type(&value)?.is_nested() {
                return self.select_fields(value, fields);
            }
        }
        if fields.is_empty() && self.find_relations(parts).is_some() {
            return self.bind_whole_row(parts);
        }
        self.reject_unknown_column(parts)
    }

    /// The name that the column of a select list gets from the column that it reads, in that one's own spelling.
    pub(super) fn spell_name(&self, parts: &[Ident]) -> Result<String> {
        let Some((own, table)) = parts.split_last() else { return Ok(String::new()) };
        let column = match self.find_relations(table) {
            Some(found) => self.pick_column(found.item.iter().flat_map(|it| it.columns.iter()), parts)?.cloned(),
            None if table.is_empty() => self.find_column(own)?.map(|found| found.item),
            None => None,
        };
        Ok(column.map_or_else(|| folded(own), |column| column.name.to_string()))
    }

    /// The column or alias that a name without a table stands for.
    pub(super) fn find_column(&self, name: &Ident) -> Result<Option<Found<NamedColumn>>> {
        let find_alias = |spelling| -> Result<_> {
            Ok(self.find_output(name, spelling)?.map(|item| Found { depth: self.get_depth(), item }))
        };
        // Within an aggregate or a key, a column in any spelling comes before an alias, which is often their own.
        let reads_rows = matches!(self.scope.clause, Clause::Aggregate | Clause::GroupBy);
        if self.scope.prefers_outputs
            && !reads_rows
            && let Some(alias) = find_alias(Spelling::Exact)?
        {
            return Ok(Some(alias));
        }
        for spelling in [Spelling::Exact, Spelling::Loose] {
            for (depth, scope) in self.list_scopes() {
                let columns = scope.namespace.list_columns();
                if let Some(column) = self.pick_spelled(columns, std::slice::from_ref(name), spelling)? {
                    self.check_nearer_spelling(name, depth)?;
                    if depth < self.get_depth() {
                        self.withheld.check_name(name)?;
                    }
                    return Ok(Some(Found { depth, item: column.clone() }));
                }
            }
            if !reads_rows && let Some(alias) = find_alias(spelling)? {
                self.withheld.check_name(name)?;
                return Ok(Some(alias));
            }
        }
        let alias = match find_alias(Spelling::Exact)? {
            None => find_alias(Spelling::Loose)?,
            exact => exact,
        };
        if alias.is_some() || self.find_relations(std::slice::from_ref(name)).is_some() {
            self.withheld.check_name(name)?;
        }
        Ok(alias)
    }

    /// `Id` beside an inner `"Id"` hardly means the outer `id`, although PostgreSQL reads it so.
    fn check_nearer_spelling(&self, name: &Ident, found_depth: usize) -> Result<()> {
        let nearer = self.list_scopes().take_while(|(depth, _)| *depth > found_depth);
        if nearer.flat_map(|(_, scope)| scope.namespace.list_columns()).any(|column| *column.name == name.value) {
            return reject_spellings(name, [name.value.as_str(), &folded(name)].into());
        }
        Ok(())
    }

    /// The item of the select list with this name.
    pub(super) fn find_output(&self, name: &Ident, spelling: Spelling) -> Result<Option<NamedColumn>> {
        Ok(self.pick_spelled(self.scope.outputs.iter(), std::slice::from_ref(name), spelling)?.cloned())
    }

    /// The one of these columns that the last part of a name stands for.
    pub(super) fn pick_column<'c>(
        &self,
        columns: impl Iterator<Item = &'c NamedColumn> + Clone,
        parts: &[Ident],
    ) -> Result<Option<&'c NamedColumn>> {
        match self.pick_spelled(columns.clone(), parts, Spelling::Exact)? {
            None => self.pick_spelled(columns, parts, Spelling::Loose),
            exact => Ok(exact),
        }
    }

    pub(super) fn pick_spelled<'c>(
        &self,
        columns: impl Iterator<Item = &'c NamedColumn>,
        parts: &[Ident],
        spelling: Spelling,
    ) -> Result<Option<&'c NamedColumn>> {
        let Some(name) = parts.last() else { return Ok(None) };
        let exact = folded(name);
        let in_files: Vec<&str> =
            self.spellings.iter().filter(|[_, other]| *other == exact).map(|[own, _]| own.as_str()).collect();
        let fits = |column: &&NamedColumn| match spelling {
            Spelling::Exact => *column.name == exact,
            Spelling::Loose => fits_loosely(name, &column.name) || in_files.contains(&&*column.name),
        };
        let mut compared = 0;
        let found: Vec<&NamedColumn> = columns.inspect(|_| compared += 1).filter(fits).collect();
        spend_steps(compared / NAMES_PER_STEP);
        let Some((first, others)) = found.split_first() else { return Ok(None) };
        if others.iter().any(|other| other.name != first.name) {
            return reject_spellings(name, found.iter().map(|column| &*column.name).collect());
        }
        if others.iter().any(|other| other.value != first.value) {
            let advice = if parts.len() == 1 { "write it with its table's name" } else { "give its columns aliases" };
            let message = format_args!("column `{}` is ambiguous: {advice}", write_name(parts));
            return reject(Condition::AmbiguousColumn, locate_name(parts), message);
        }
        Ok(Some(first))
    }

    /// The relations of this name in the innermost scope that has any. Tables of two schemas can share a name.
    pub(super) fn find_relations(&self, parts: &[Ident]) -> Option<Found<Vec<Relation>>> {
        let (name, prefixes) = parts.split_last()?;
        let exact = folded(name);
        let has_prefix = |relation: &Relation, prefix: &Ident| {
            let mut known = relation.prefixes.iter();
            relation.prefixes.is_empty() || known.any(|known| *known == prefix.value || fits_loosely(prefix, known))
        };
        for (spelling, is_implied) in [(Spelling::Exact, false), (Spelling::Loose, false), (Spelling::Exact, true)] {
            let fits = |relation: &&Relation| {
                let has_name = match spelling {
                    Spelling::Exact => *relation.name == exact,
                    Spelling::Loose => fits_loosely(name, &relation.name),
                };
                has_name
                    && relation.is_implied == is_implied
                    && prefixes.iter().all(|prefix| has_prefix(relation, prefix))
            };
            for (depth, scope) in self.list_scopes() {
                let item: Vec<Relation> = scope.namespace.relations.iter().filter(fits).cloned().collect();
                if !item.is_empty() {
                    return Some(Found { depth, item });
                }
            }
        }
        None
    }

    /// The one relation before `.*`.
    pub(super) fn require_relation(&self, parts: &[Ident]) -> Result<Found<Relation>> {
        let Some(Found { depth, item: relations }) = self.find_relations(parts) else {
            let message = format_args!("table `{}` is not in FROM{}", write_name(parts), self.suggest_relation(parts));
            return reject(Condition::UndefinedTable, locate_name(parts), message);
        };
        match <[Relation; 1]>::try_from(relations) {
            Ok([item]) => Ok(Found { depth, item }),
            Err(_) => {
                let message = format_args!("table `{}` is in FROM twice: give each an alias", write_name(parts));
                reject(Condition::DuplicateAlias, locate_name(parts), message)
            }
        }
    }

    /// Makes a value of the scope at this depth usable in the current one. `written` names it in errors.
    pub(super) fn refer_to(&mut self, depth: usize, value: Expr, written: &[Ident]) -> Result<Expr> {
        let is_outer = depth < self.get_depth();
        self.outer_references += usize::from(is_outer);
        let scope = self.get_scope_mut(depth);
        scope.uses += 1;
        if scope.clause.allows_aggregates() {
            scope.mentions.push((value.clone(), written.to_vec()));
        }
        if is_outer { make_outer_reference(value, &scope.namespace.schema) } else { Ok(value) }
    }

    fn reject_unknown_column<T>(&self, parts: &[Ident]) -> Result<T> {
        let written = write_name(parts);
        let Some((name, table)) = parts.split_last() else { return unsupported("an empty name") };
        let relations = self.find_relations(table);
        let columns: Vec<&NamedColumn> = match &relations {
            Some(found) => found.item.iter().flat_map(|relation| relation.columns.iter()).collect(),
            None if table.is_empty() => self.list_scopes().flat_map(|(_, it)| it.namespace.list_columns()).collect(),
            None => {
                let near = self.suggest_relation(table);
                let table = write_name(table);
                let message = format_args!("column `{written}` is not known: no table `{table}` is in scope{near}");
                return reject(Condition::UndefinedTable, locate_name(parts), message);
            }
        };
        let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
        let near = suggest_column(&name.value, &names);
        reject(Condition::UndefinedColumn, locate_name(parts), format_args!("column `{written}` is not known{near}"))
    }

    fn suggest_relation(&self, parts: &[Ident]) -> String {
        let relations = self.list_scopes().flat_map(|(_, scope)| &scope.namespace.relations);
        suggestion(&write_name(parts), &relations.map(|relation| &*relation.name).collect::<Vec<_>>())
    }
}

/// Rewrites an expression over these columns for use in a sub-query.
pub(super) fn make_outer_reference(value: Expr, schema: &DFSchema) -> Result<Expr> {
    let outer = value.transform_up(rewriter(&mut |expr| match expr {
        Expr::Column(column) => {
            // An outer join or a grouping set between the column and the sub-query may make it NULL.
            let field = schema.field_from_column(&column)?.as_ref().clone().with_nullable(true);
            Ok(Transformed::yes(Expr::OuterReferenceColumn(Arc::new(field), column)))
        }
        expr => Ok(Transformed::no(expr)),
    }))?;
    Ok(outer.data)
}

pub(super) fn list_name_parts(name: &ObjectName) -> Result<Vec<Ident>> {
    let parts: Option<Vec<Ident>> = name.0.iter().map(|part| part.as_ident().cloned()).collect();
    parts.map_or_else(|| unsupported("a computed name"), Ok)
}

/// Whether a name has no quotes and differs from the other at most in case.
pub(super) fn fits_loosely(name: &Ident, other: &str) -> bool {
    let written = &name.value;
    name.quote_style.is_none()
        && (written.eq_ignore_ascii_case(other) || !other.is_ascii() && written.to_lowercase() == other.to_lowercase())
}

fn reject_spellings<T>(name: &Ident, spellings: BTreeSet<&str>) -> Result<T> {
    let quoted: Vec<String> = spellings.into_iter().map(|name| format!("`{}`", Ident::with_quote('"', name))).collect();
    reject(Condition::AmbiguousColumn, name.span, format_args!("`{name}` is ambiguous: write {}", quoted.join(" or ")))
}
