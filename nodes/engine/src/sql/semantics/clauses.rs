//! Clauses that the parser reads and DataFusion's planner silently ignores, so that a statement with `TABLESAMPLE`,
//! `PREWHERE` or `FOR SYSTEM_TIME AS OF` would return all current rows. Clauses with an equivalent are rewritten, the
//! others are rejected by name.
//!
//! INVARIANT: each part of the syntax tree is destructured without `..`, so that a clause added by a new version of the
//! parser does not compile until somebody has decided how to handle it.

use datafusion::sql::sqlparser::ast::{
    Cte, Expr, Fetch, Function, FunctionArguments, GroupByExpr, GroupByWithModifier, Join, LimitClause, Query, Select,
    SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind, TableAlias, TableFactor, TableFunctionArgs,
    TableWithJoins, Value, WildcardAdditionalOptions, With,
};
use greylag_protocol::Result;

use crate::{error::unsupported, sql::ast::literal};

/// Rejects the clause if it is present.
fn without(present: bool, clause: &str) -> Result<()> {
    if present { Err(unsupported(clause)) } else { Ok(()) }
}

pub(crate) fn query(query: &mut Query) -> Result<()> {
    let Query {
        with,
        body: _,
        order_by: _,
        limit_clause,
        fetch,
        // Rejected elsewhere, because it locks rows.
        locks: _,
        for_clause,
        settings,
        format_clause,
        // The planner rejects unknown ones.
        pipe_operators: _,
    } = query;
    without(for_clause.is_some(), "FOR JSON, XML or BROWSE")?;
    without(settings.is_some(), "SETTINGS")?;
    without(format_clause.is_some(), "FORMAT")?;
    if let Some(With { with_token: _, recursive: _, cte_tables }) = with {
        for Cte { alias, query: _, from, materialized: _, closing_paren_token: _ } in cte_tables {
            without(from.is_some(), "FROM after a common table")?;
            table_alias(alias)?;
        }
    }
    match fetch.take() {
        Some(fetch) => fetch_first(fetch, limit_clause),
        None => Ok(()),
    }
}

/// `FETCH FIRST 3 ROWS ONLY` is `LIMIT 3`.
fn fetch_first(fetch: Fetch, limit: &mut Option<LimitClause>) -> Result<()> {
    let Fetch { with_ties, percent, quantity } = fetch;
    without(with_ties, "FETCH FIRST .. WITH TIES")?;
    without(percent, "FETCH FIRST .. PERCENT")?;
    let rows = quantity.unwrap_or_else(|| literal(Value::Number("1".into(), false)));
    match limit {
        None => *limit = Some(LimitClause::LimitOffset { limit: Some(rows), offset: None, limit_by: Vec::new() }),
        Some(LimitClause::LimitOffset { limit: limit @ None, offset: _, limit_by: _ }) => *limit = Some(rows),
        Some(LimitClause::LimitOffset { .. } | LimitClause::OffsetCommaLimit { .. }) => {
            return Err(unsupported("LIMIT with FETCH FIRST"));
        }
    }
    Ok(())
}

pub(crate) fn select(select: &mut Select) -> Result<()> {
    let Select {
        select_token: _,
        optimizer_hints: _,
        distinct: _,
        select_modifiers: _,
        // The planner rejects this one, `lateral_views`, `cluster_by` and `sort_by`.
        top: _,
        top_before_distinct: _,
        projection,
        exclude,
        into: _,
        from,
        lateral_views: _,
        prewhere,
        selection: _,
        connect_by,
        group_by,
        cluster_by: _,
        // Affects where rows are computed, not the result.
        distribute_by: _,
        sort_by: _,
        having: _,
        named_window: _,
        qualify: _,
        window_before_qualify: _,
        value_table_mode,
        flavor,
    } = select;
    without(exclude.is_some(), "EXCLUDE after the last column")?;
    without(prewhere.is_some(), "PREWHERE")?;
    without(!connect_by.is_empty(), "CONNECT BY")?;
    without(value_table_mode.is_some(), "SELECT AS STRUCT or VALUE")?;
    if *flavor == SelectFlavor::FromFirstNoSelect && projection.is_empty() {
        projection.push(SelectItem::Wildcard(WildcardAdditionalOptions::default()));
    }
    for item in projection {
        match item {
            SelectItem::Wildcard(options) => wildcard(options)?,
            SelectItem::QualifiedWildcard(of, options) => {
                without(matches!(of, SelectItemQualifiedWildcardKind::Expr(_)), "`.*` after an expression")?;
                wildcard(options)?;
            }
            SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. } | SelectItem::ExprWithAliases { .. } => {}
        }
    }
    for TableWithJoins { relation: _, joins } in from {
        for Join { relation: _, global: _, join_operator: _ } in joins {}
    }
    grouping(group_by)
}

fn wildcard(options: &WildcardAdditionalOptions) -> Result<()> {
    let WildcardAdditionalOptions {
        wildcard_token: _,
        opt_ilike,
        opt_exclude: _,
        opt_except: _,
        opt_replace: _,
        // The planner rejects this.
        opt_rename: _,
        opt_alias,
    } = options;
    without(opt_ilike.is_some(), "`* ILIKE`")?;
    without(opt_alias.is_some(), "an alias for `*`")
}

/// `GROUP BY a, b WITH ROLLUP` is `GROUP BY ROLLUP (a, b)`.
fn grouping(group_by: &mut GroupByExpr) -> Result<()> {
    let (exprs, modifiers) = match group_by {
        GroupByExpr::All(modifiers) => return without(!modifiers.is_empty(), "GROUP BY ALL with ROLLUP or the like"),
        GroupByExpr::Expressions(exprs, modifiers) => (exprs, modifiers),
    };
    let sets = |exprs: &mut Vec<Expr>| exprs.drain(..).map(|expr| vec![expr]).collect();
    match modifiers.as_slice() {
        [] => return Ok(()),
        [GroupByWithModifier::Rollup] => *exprs = vec![Expr::Rollup(sets(exprs))],
        [GroupByWithModifier::Cube] => *exprs = vec![Expr::Cube(sets(exprs))],
        [GroupByWithModifier::Totals, ..] => return Err(unsupported("GROUP BY .. WITH TOTALS")),
        _ => return Err(unsupported("GROUP BY with several modifiers, or GROUPING SETS after it")),
    }
    modifiers.clear();
    Ok(())
}

pub(crate) fn table(factor: &mut TableFactor) -> Result<()> {
    match factor {
        TableFactor::Table {
            name: _,
            alias,
            args,
            with_hints,
            version,
            with_ordinality,
            partitions,
            json_path,
            sample,
            // Hints for another database's indexes.
            index_hints: _,
        } => {
            if let Some(TableFunctionArgs { args: _, settings }) = args {
                without(settings.is_some(), "SETTINGS")?;
            }
            without(!with_hints.is_empty(), "WITH (..) after a table")?;
            without(version.is_some(), "reading a past version of a table (AS OF)")?;
            without(*with_ordinality, "WITH ORDINALITY")?;
            without(!partitions.is_empty(), "PARTITION after a table")?;
            without(json_path.is_some(), "a JSON path after a table")?;
            without(sample.is_some(), "TABLESAMPLE")?;
            optional_alias(alias)
        }
        TableFactor::Derived { lateral: _, subquery: _, alias, sample } => {
            without(sample.is_some(), "TABLESAMPLE")?;
            optional_alias(alias)
        }
        TableFactor::Function { lateral: _, name: _, args: _, with_ordinality, alias } => {
            without(*with_ordinality, "WITH ORDINALITY")?;
            optional_alias(alias)
        }
        // The planner rejects these or handles them completely.
        _ => Ok(()),
    }
}

fn optional_alias(alias: &Option<TableAlias>) -> Result<()> {
    alias.as_ref().map_or(Ok(()), table_alias)
}

fn table_alias(alias: &TableAlias) -> Result<()> {
    let TableAlias { explicit: _, name: _, columns: _, at } = alias;
    without(at.is_some(), "AT after a table's alias")
}

pub(crate) fn function(function: &Function) -> Result<()> {
    let Function {
        name: _,
        uses_odbc_syntax: _,
        parameters,
        args: _,
        filter: _,
        null_treatment: _,
        over: _,
        within_group: _,
    } = function;
    without(!matches!(parameters, FunctionArguments::None), "a function with two argument lists")
}
