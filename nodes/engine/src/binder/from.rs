//! Binds the single items of FROM: tables, CTEs, sub-queries and functions. `joins` combines them.

use std::{rc::Rc, sync::Arc};

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{Column, Result, TableReference},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit, planner::ContextProvider},
    sql::{
        planner::object_name_to_table_reference,
        sqlparser::ast::{
            self, FunctionArg, FunctionArgExpr, ObjectName, TableAlias, TableAliasColumnDef, TableFactor,
        },
    },
};

use super::{
    mistakes::{Condition, reject},
    names::list_name_parts,
    nodes::{append_columns, expand_sets, make_one_row, project},
    result::QueryResult,
    scope::{Clause, Input, NamedColumn, Namespace, Relation},
    state::Binder,
    withheld::Mark,
};
use crate::{
    functions::{call::unsupported, zones::relabel_type},
    limits::stop::check,
    sql::ast::{SCALAR_ALIAS, folded, function_name},
};

impl Binder<'_> {
    /// `preceding` has the names of the items before this one, which LATERAL and functions can read.
    pub(super) fn bind_factor(&mut self, factor: &TableFactor, preceding: &[&Namespace]) -> Result<Input> {
        check()?;
        let start = self.withheld.mark();
        // `sql::refusals` has refused the fields that are not read here.
        let (result, alias) = match factor {
            TableFactor::Table {
                name,
                alias,
                args,
                with_ordinality,
                with_hints: _,
                version: _,
                partitions: _,
                json_path: _,
                sample: _,
                index_hints: _,
            } => match args {
                _ if *with_ordinality => return unsupported(format_args!("WITH ORDINALITY after `{name}`")),
                Some(args) => (self.bind_table_function(name, &args.args)?, alias),
                None => return self.bind_table(factor, name, alias.as_ref()),
            },
            TableFactor::Function { lateral: _, name, args, with_ordinality, alias } => match with_ordinality {
                true => return unsupported(format_args!("WITH ORDINALITY after `{name}`")),
                false => (self.bind_table_function(name, args)?, alias),
            },
            TableFactor::Derived { lateral, subquery, alias, sample: _ } => {
                let visible = if *lateral { preceding } else { &[] };
                (self.bind_laterally(visible, |binder| binder.bind_inner_query(subquery))?, alias)
            }
            TableFactor::UNNEST { alias, array_exprs, with_offset, with_offset_alias, with_ordinality } => {
                if *with_offset || with_offset_alias.is_some() || *with_ordinality {
                    return unsupported("UNNEST .. WITH OFFSET");
                }
                (self.bind_laterally(preceding, |binder| binder.bind_unnest_item(array_exprs))?, alias)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let joined = self.bind_joins(table_with_joins, preceding)?;
                return self.apply_alias(joined, factor, alias.as_ref(), start);
            }
            TableFactor::TableFunction { .. } => return unsupported("TABLE FUNCTION"),
            TableFactor::JsonTable { .. } => return unsupported("JSON_TABLE"),
            TableFactor::OpenJsonTable { .. } => return unsupported("OPENJSON"),
            TableFactor::Pivot { .. } => return unsupported("PIVOT"),
            TableFactor::Unpivot { .. } => return unsupported("UNPIVOT"),
            TableFactor::MatchRecognize { .. } => return unsupported("MATCH RECOGNIZE"),
            TableFactor::XmlTable { .. } => return unsupported("XMLTABLE"),
            TableFactor::SemanticView { .. } => return unsupported("SEMANTIC_VIEW"),
        };
        let Some(alias) = alias else { return self.bind_unnamed(result) };
        let qualifier = self.reserve_qualifier(&folded(&alias.name));
        self.apply_alias(result.qualify(&qualifier)?.into_input(), factor, Some(alias), start)
    }

    /// PostgreSQL gives a sub-query without an alias no name. Here its unchanged columns keep those of their tables.
    fn bind_unnamed(&mut self, result: QueryResult) -> Result<Input> {
        let outer_qualifiers = self.qualifiers.len();
        let inner = self.expose_result(result.clone()).namespace;
        self.qualifiers.truncate(outer_qualifiers);
        let mut input = result.qualify(&self.reserve_qualifier("subquery"))?.into_input();
        for mut relation in inner.relations {
            let columns = relation.columns.iter().filter_map(|column| {
                let position = inner.schema.maybe_index_of_column(column.value.try_as_col()?)?;
                input.namespace.column_runs.first()?.get(position).cloned()
            });
            relation.columns = columns.collect();
            relation.is_implied = true;
            input.namespace.relations.push(relation);
        }
        Ok(input)
    }

    /// Runs `bind` with the items before it as an outer scope.
    fn bind_laterally<T>(&mut self, preceding: &[&Namespace], bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let mut visible = Namespace::default();
        for namespace in preceding {
            let schema = Arc::new(visible.schema.join(&namespace.schema)?);
            visible.append(namespace, schema);
        }
        self.enter_scope(visible, Clause::From, bind)
    }

    fn bind_table(&mut self, factor: &TableFactor, name: &ObjectName, alias: Option<&TableAlias>) -> Result<Input> {
        let start = self.withheld.mark();
        let parts = list_name_parts(name)?;
        let reference = object_name_to_table_reference(name.clone(), true)?;
        let own_name = alias.map_or_else(|| reference.table().to_owned(), |alias| folded(&alias.name));
        let qualifier = self.reserve_qualifier(&own_name);
        let defined =
            if let [only] = &parts[..] { self.read_cte(only)? } else { self.bind_nested_view(factor, &reference)? };
        let mut prefixes = Vec::new();
        let mut member_names = Rc::default();
        let input = match defined {
            Some(result) if has_alias(&result.plan, &qualifier) => result.into_input(),
            Some(result) => result.qualify(&qualifier)?.into_input(),
            None => {
                let table = self.context.find_table(&reference)?;
                self.withheld.note_table(factor, &table.name, &table.all_columns, self.context.grant);
                self.spellings.extend(table.spellings);
                prefixes.extend(reference.catalog().into_iter().chain(reference.schema()).map(str::to_owned));
                prefixes.extend([table.name.source, table.name.schema]);
                let keeps_name = alias.is_none() && qualifier == own_name;
                let scan = QueryResult::of_plan(read_in_utc(
                    LogicalPlanBuilder::scan(reference, table.source, None)?.build()?,
                )?);
                let mut input = if keeps_name { scan } else { scan.qualify(&qualifier)? }.into_input();
                input.namespace.primary_keys.extend(find_key_columns(&input.plan, &table.primary_key));
                if alias.is_some_and(|alias| !alias.columns.is_empty()) {
                    member_names = input.namespace.list_columns().map(|column| Rc::clone(&column.name)).collect();
                }
                input
            }
        };
        if alias.is_some() {
            let mut aliased = self.apply_alias(input, factor, alias, start)?;
            aliased.namespace.relations[0].member_names = member_names;
            return Ok(aliased);
        }
        let columns = input.namespace.column_runs.first().cloned().unwrap_or_default();
        self.name_input(input, Relation { prefixes: prefixes.into(), ..Relation::new(factor, &own_name, columns) })
    }

    fn bind_table_function(&mut self, name: &ObjectName, args: &[FunctionArg]) -> Result<QueryResult> {
        let name = function_name(name);
        let args: Vec<Expr> = self.enter_scope(Namespace::default(), Clause::From, |binder| {
            let bound = args.iter().map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => binder.bind_expr(value),
                _ => unsupported(format_args!("a named argument or `*` in `{name}`")),
            });
            bound.collect()
        })?;
        // DataFusion compares scans by their names, so the name has to tell two calls apart.
        let written: Vec<String> = args.iter().map(write_argument).collect();
        let reference = TableReference::bare(format!("{name}({})", written.join(", ")));
        if name == "generate_series" {
            self.integer_sums.note_series(&reference, &args)?;
        }
        // DataFusion's series take only `bigint`.
        let args = args.into_iter().map(|arg| match self.derive_type(&arg) {
            Ok(DataType::Int32) => cast(arg, DataType::Int64),
            _ => arg,
        });
        let source = self.context.get_table_function_source(&name, args.collect())?;
        LogicalPlanBuilder::scan(reference, source, None)?.build().map(QueryResult::of_plan)
    }

    fn bind_unnest_item(&mut self, lists: &[ast::Expr]) -> Result<QueryResult> {
        self.enter_scope(Namespace::default(), Clause::From, |binder| {
            let mut outputs = Vec::new();
            for written in lists {
                let list = binder.bind_expr(written)?;
                let value = binder.make_unnest(list, false, written)?;
                binder.add_output(NamedColumn { name: "unnest".into(), value }, &mut outputs)?;
            }
            let plan = expand_sets(make_one_row()?, outputs.iter_mut().map(|output| &mut output.value).collect())?;
            QueryResult::project(plan, outputs, Vec::new())
        })
    }

    /// An alias hides the names of all relations within its item.
    fn apply_alias(
        &mut self,
        input: Input,
        factor: &TableFactor,
        alias: Option<&TableAlias>,
        start: Mark,
    ) -> Result<Input> {
        let Some(alias) = alias else { return Ok(input) };
        self.withheld.check_alias(start, alias)?;
        self.withheld.note_alias(start, factor);
        let columns = match &input.namespace.column_runs[..] {
            [unchanged] if alias.columns.is_empty() => Rc::clone(unchanged),
            _ => {
                let mut columns: Vec<NamedColumn> = input.namespace.list_columns().cloned().collect();
                rename_columns(columns.iter_mut().map(|column| &mut column.name), alias)?;
                columns.into()
            }
        };
        let is_scalar = alias.name.span == SCALAR_ALIAS;
        self.name_input(input, Relation { is_scalar, ..Relation::new(factor, &folded(&alias.name), columns) })
    }

    fn name_input(&mut self, mut input: Input, mut relation: Relation) -> Result<Input> {
        if self.marked_relations.contains(&relation.id) {
            let stem = format!("{}_", self.reserve_qualifier("__missing"));
            input.plan = append_columns(input.plan, &stem, vec![relation.marker.insert(lit(false))])?;
            input.namespace.schema = Arc::clone(input.plan.schema());
        }
        input.namespace.column_runs = vec![Rc::clone(&relation.columns)];
        input.namespace.relations = vec![relation];
        Ok(input)
    }
}

fn has_alias(plan: &LogicalPlan, name: &str) -> bool {
    matches!(plan, LogicalPlan::SubqueryAlias(alias) if alias.alias.table() == name)
}

/// `None` for a table without a key, or if a policy hides one of its columns.
fn find_key_columns(table: &LogicalPlan, key: &[String]) -> Option<Rc<[Column]>> {
    if key.is_empty() {
        return None;
    }
    key.iter().map(|name| table.schema().iter().find(|(_, field)| field.name() == name).map(Column::from)).collect()
}

/// Gives the first columns the names that an alias lists.
pub(super) fn rename_columns<'a>(
    names: impl ExactSizeIterator<Item = &'a mut Rc<str>>,
    alias: &TableAlias,
) -> Result<()> {
    if alias.columns.len() > names.len() {
        let table = &alias.name.value;
        let message = format_args!("`{table}` has {} columns, but names for {}", names.len(), alias.columns.len());
        return reject(Condition::InvalidColumnReference, alias.name.span, message);
    }
    for (own, column) in names.zip(&alias.columns) {
        let TableAliasColumnDef { name, data_type: None } = column else {
            return unsupported(format_args!("a type for the column `{}` of an alias", column.name.value));
        };
        *own = folded(name).into();
    }
    Ok(())
}

/// A file may store instants with a time zone of its own. Only the session's zone may decide what their days are.
fn read_in_utc(table: LogicalPlan) -> Result<LogicalPlan> {
    let has_other_zone = |field: &FieldRef| {
        ["UTC", "+00:00"].iter().all(|utc| relabel_type(field.data_type(), utc) != *field.data_type())
    };
    if !table.schema().fields().iter().any(has_other_zone) {
        return Ok(table);
    }
    let columns = table.schema().iter().map(|(qualifier, field)| {
        let column = Expr::from((qualifier, field));
        if !has_other_zone(field) {
            return column;
        }
        cast(column, relabel_type(field.data_type(), "UTC")).alias_qualified(qualifier.cloned(), field.name())
    });
    let columns = columns.collect();
    project(table, columns)
}

/// DataFusion's short notation leaves casts out.
fn write_argument(arg: &Expr) -> String {
    if matches!(arg, Expr::Cast(_)) { arg.to_string() } else { arg.human_display().to_string() }
}
