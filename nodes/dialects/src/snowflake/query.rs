//! Queries and their clauses. Snowflake orders NULLs and set operations as the engine does.

use std::{collections::BTreeSet, mem, rc::Rc};

use greylag_protocol::{Result, name::quote_identifier};
use sqlparser::ast::{
    Cte, Distinct, ExcludeSelectItem, Expr, Fetch, GroupByExpr, JsonPathElem, LimitClause, OrderBy, OrderByExpr,
    OrderByKind, Query, Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator,
    SetQuantifier, Top, TopQuantity, WildcardAdditionalOptions, With,
};

use super::{
    expressions::strip_brackets,
    names::{Alias, CommonTable, Scope, Variants, fold},
    sql::{Kind, Sql, join_texts},
    writer::Writer,
};

/// The select list so far.
#[derive(Default)]
struct Projection {
    items: Vec<String>,
    /// The expressions before the first `*`, whose places are known.
    values: Vec<Sql>,
    has_star: bool,
    variants: BTreeSet<String>,
}

impl Writer {
    pub(super) fn write_query(&mut self, query: &Query) -> Result<(String, Variants)> {
        let (outer, known) = (mem::take(&mut self.scope), self.common.len());
        let (text, variants) = self.descend(|this| this.write_clauses(query))?;
        self.scope = outer;
        self.common.truncate(known);
        self.charge(text.len())?;
        Ok((text, variants))
    }

    fn write_clauses(&mut self, query: &Query) -> Result<(String, Variants)> {
        let Query {
            with,
            body,
            order_by,
            limit_clause,
            fetch,
            locks,
            for_clause,
            settings,
            format_clause,
            pipe_operators,
        } = query;
        let is_foreign =
            for_clause.is_some() || settings.is_some() || format_clause.is_some() || !pipe_operators.is_empty();
        self.refuse_any(&[(!locks.is_empty(), "FOR UPDATE"), (is_foreign, "a clause that Snowflake lacks")])?;
        let keys = match order_by {
            None => &[][..],
            Some(OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None }) => keys,
            Some(_) => return self.refuse("ORDER BY ALL"),
        };
        let mut text = with.as_ref().map(|with| self.write_with(with)).transpose()?.unwrap_or_default();
        let (own, variants) = match &**body {
            SetExpr::Select(select) => self.write_select(select, keys)?,
            other => {
                let (own, variants) = self.write_body(other)?;
                (own + &self.write_order(keys, &[])?, variants)
            }
        };
        text += &own;
        let has_top = matches!(&**body, SetExpr::Select(select) if select.top.is_some());
        self.refuse_any(&[(has_top && (limit_clause.is_some() || fetch.is_some()), "TOP beside LIMIT or FETCH")])?;
        Ok((text + &self.write_limit(limit_clause.as_ref(), fetch.as_ref())?, variants))
    }

    /// A `UNION ALL` that names its own common table is recursive, also without that word.
    fn write_with(&mut self, with: &With) -> Result<String> {
        let mut is_recursive = false;
        let tables = self.write_list(&with.cte_tables, |this, table| {
            let Cte { alias, query, from, materialized, closing_paren_token: _ } = table;
            this.refuse_any(&[(from.is_some() || materialized.is_some(), "this form of a common table")])?;
            let is_union = matches!(*query.body, SetExpr::SetOperation { op: SetOperator::Union, .. });
            let define = |variants| CommonTable { name: fold(&alias.name), variants, is_used: false };
            this.common.extend(is_union.then(|| define(Variants::default())));
            let (text, variants) = this.write_query(query)?;
            is_recursive |= is_union && this.common.pop().is_some_and(|own| own.is_used);
            let (alias, variants) = this.write_table_alias(alias, variants)?;
            this.common.push(define(variants));
            Ok(format!("{alias} AS ({text})"))
        })?;
        Ok(format!("WITH {}{tables} ", if is_recursive { "RECURSIVE " } else { "" }))
    }

    fn write_body(&mut self, body: &SetExpr) -> Result<(String, Variants)> {
        let (text, variants) = match body {
            SetExpr::Select(select) => {
                let (text, variants) = self.write_select(select, &[])?;
                self.scope = Scope::default();
                (if select.top.is_some() { format!("({text})") } else { text }, variants)
            }
            SetExpr::Query(query) => self.write_query(query).map(|(text, variants)| (format!("({text})"), variants))?,
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let (left, variants) = self.descend(|this| this.write_body(left))?;
                let (right, _) = self.descend(|this| this.write_body(right))?;
                let op = if *op == SetOperator::Minus { SetOperator::Except } else { *op };
                let space = if *set_quantifier == SetQuantifier::None { "" } else { " " };
                (format!("{left} {op}{space}{set_quantifier} {right}"), variants)
            }
            SetExpr::Values(values) => {
                let write_row =
                    |this: &mut Self, row: &[Expr]| Ok(format!("({})", join_texts(&this.write_exprs(row)?)));
                let rows = self.write_list(&values.rows, |this, row| write_row(this, &row.content))?;
                (format!("VALUES {rows}"), Variants::default())
            }
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) | SetExpr::Table(_) => {
                return self.refuse("a statement other than SELECT within a query");
            }
        };
        self.charge(text.len())?;
        Ok((text, variants))
    }

    fn check_select(&mut self, select: &Select) -> Result<()> {
        let Select {
            select_token,
            optimizer_hints: _,
            distinct,
            select_modifiers,
            top,
            top_before_distinct: _,
            projection: _,
            exclude,
            into,
            from: _,
            lateral_views,
            prewhere,
            selection: _,
            connect_by,
            group_by: _,
            cluster_by,
            distribute_by,
            sort_by,
            having: _,
            named_window,
            qualify: _,
            window_before_qualify: _,
            value_table_mode,
            flavor,
        } = select;
        self.move_to(select_token.0.span);
        let has_foreign_list = lateral_views.len() + cluster_by.len() + distribute_by.len() + sort_by.len() > 0;
        let has_foreign_word =
            select_modifiers.is_some() || value_table_mode.is_some() || *flavor != SelectFlavor::Standard;
        self.refuse_any(&[
            (!connect_by.is_empty(), "CONNECT BY"),
            (into.is_some(), "SELECT INTO"),
            (!named_window.is_empty(), "a named window"),
            (matches!(distinct, Some(Distinct::On(_))), "DISTINCT ON, which Snowflake lacks,"),
            (top.as_ref().is_some_and(|top| top.with_ties || top.percent), "TOP with PERCENT or TIES"),
            (
                has_foreign_list || has_foreign_word || exclude.is_some() || prewhere.is_some(),
                "a clause that Snowflake lacks",
            ),
        ])
    }

    fn write_select(&mut self, select: &Select, keys: &[OrderByExpr]) -> Result<(String, Variants)> {
        self.check_select(select)?;
        self.scope.stars = select.projection.iter().filter_map(find_star).collect();
        let from = self.write_from(&select.from)?;
        let sorted: BTreeSet<String> = keys.iter().filter_map(|key| find_bare_name(&key.expr)).collect();
        let mut list = Projection::default();
        select.projection.iter().try_for_each(|item| self.add_item(item, &sorted, &mut list))?;
        let distinct = if select.distinct == Some(Distinct::Distinct) { "DISTINCT " } else { "" };
        let mut text = format!("SELECT {distinct}{}{from}", list.items.join(", "));
        text += &self.write_filter("WHERE", select.selection.as_ref())?;
        text += &match &select.group_by {
            GroupByExpr::Expressions(keys, words) if keys.is_empty() && words.is_empty() => String::new(),
            GroupByExpr::Expressions(keys, words) if words.is_empty() => {
                format!(" GROUP BY {}", self.write_list(keys, Self::write_group_key)?)
            }
            GroupByExpr::All(words) if words.is_empty() => " GROUP BY ALL".to_owned(),
            _ => return self.refuse("WITH after GROUP BY"),
        };
        text += &self.write_filter("HAVING", select.having.as_ref())?;
        text += &self.write_filter("QUALIFY", select.qualify.as_ref())?;
        text += &self.write_order(keys, &list.values)?;
        text += &match &select.top {
            Some(Top { quantity: Some(TopQuantity::Constant(count)), .. }) => format!(" LIMIT {count}"),
            Some(Top { quantity: Some(TopQuantity::Expr(count)), .. }) => self.write_count("LIMIT", count)?,
            _ => String::new(),
        };
        let places = Rc::new(list.values.iter().map(|value| value.kind == Kind::Variant).collect());
        Ok((text, Variants { names: Rc::new(list.variants), places }))
    }

    /// `sorted` are the names in `ORDER BY`, which a name that is made up here must not capture. Nor may it repeat one
    /// that a `*` stands for.
    fn add_item(&mut self, item: &SelectItem, sorted: &BTreeSet<String>, list: &mut Projection) -> Result<()> {
        let (expr, alias) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            SelectItem::Wildcard(options) => return self.add_star(item, "*".to_owned(), options, list),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options) => {
                let star = format!("{}.*", self.write_table_name(table)?);
                return self.add_star(item, star, options, list);
            }
            _ => return self.refuse("`*` of an expression, or several aliases of one,"),
        };
        self.scope.seen.clear();
        let value = self.write_expr(expr)?;
        let is_column = matches!(strip_brackets(expr), Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let is_free = |name: &String| is_column || !sorted.contains(name) && self.scope.stars.is_empty();
        let name = alias.map(fold).or_else(|| make_name(expr).filter(is_free));
        let written = match alias {
            Some(alias) => Some(self.write_column_alias(alias)?),
            None if is_column && !value.text.starts_with("snowflake_alias(") => None,
            None => Some(quote_identifier(name.as_deref().unwrap_or("?column?"))),
        };
        list.items.push(written.as_ref().map_or(value.text.clone(), |alias| format!("{} AS {alias}", value.text)));
        list.variants.extend(name.clone().filter(|_| value.kind == Kind::Variant));
        list.values.extend((!list.has_star).then(|| value.clone()));
        if let (Some(_), Some(key), Some(name)) = (alias, name, written) {
            let shadows_column = self.scope.seen.contains(&key);
            self.scope.aliases.entry(key).or_insert(Alias { name, value, shadows_column });
        }
        Ok(())
    }

    fn add_star(
        &mut self,
        item: &SelectItem,
        mut star: String,
        options: &WildcardAdditionalOptions,
        list: &mut Projection,
    ) -> Result<()> {
        let WildcardAdditionalOptions {
            wildcard_token,
            opt_ilike,
            opt_exclude,
            opt_except,
            opt_replace,
            opt_rename,
            opt_alias,
        } = options;
        self.move_to(wildcard_token.0.span);
        self.refuse_any(&[
            (opt_ilike.is_some(), "* ILIKE"),
            (opt_rename.is_some(), "* RENAME"),
            (opt_except.is_some() || opt_alias.is_some(), "this form of `*`"),
            (self.scope.has_generator, "`*` of GENERATOR"),
        ])?;
        let table = find_star(item).flatten();
        let tables = self.scope.relations.iter().filter(|relation| table.is_none() || relation.name == table);
        let variants: Vec<String> = tables.flat_map(|relation| relation.variants.names.iter().cloned()).collect();
        self.charge(variants.iter().map(String::len).sum::<usize>() + self.scope.relations.len())?;
        list.variants.extend(variants);
        if let Some(excluded) = opt_exclude {
            let names = match excluded {
                ExcludeSelectItem::Single(name) => std::slice::from_ref(name),
                ExcludeSelectItem::Multiple(names) => names,
            };
            star += &format!(" EXCLUDE ({})", self.write_list(names, Self::write_table_name)?);
        }
        if let Some(replaced) = opt_replace {
            let items = self.write_list(&replaced.items, |this, item| {
                let (value, name) = (this.write_expr(&item.expr)?, fold(&item.column_name));
                let _ =
                    if value.kind == Kind::Variant { list.variants.insert(name) } else { list.variants.remove(&name) };
                Ok(format!("{} AS {}", value.text, this.write_name(&item.column_name)?))
            })?;
            star += &format!(" REPLACE ({items})");
        }
        list.items.push(star);
        list.has_star = true;
        Ok(())
    }

    fn write_filter(&mut self, word: &str, condition: Option<&Expr>) -> Result<String> {
        condition
            .map_or(Ok(String::new()), |condition| Ok(format!(" {word} {}", self.write_condition(condition)?.text)))
    }

    fn find_alias(&self, expr: &Expr) -> Option<&Alias> {
        self.scope.aliases.get(&find_bare_name(expr)?)
    }

    fn write_group_key(&mut self, key: &Expr) -> Result<String> {
        let (word, sets) = match (key, strip_brackets(key)) {
            (Expr::Rollup(sets), _) => ("ROLLUP", sets),
            (Expr::Cube(sets), _) => ("CUBE", sets),
            (Expr::GroupingSets(sets), _) => ("GROUPING SETS", sets),
            // A number in the place of its alias would be read as the position of a column.
            (_, Expr::Identifier(name)) if self.find_alias(key).is_some_and(|it| it.value.literal.is_some()) => {
                return self.write_name(name);
            }
            _ => return Ok(self.write_expr(key)?.text),
        };
        let sets =
            self.write_list(sets, |this, set| Ok(format!("({})", this.write_list(set, Self::write_group_key)?)))?;
        Ok(format!("{word} ({sets})"))
    }

    /// Here an alias wins over a column. A key that repeats one of `values` becomes its position, since the engine
    /// cannot always tell that they are the same.
    fn write_order(&mut self, keys: &[OrderByExpr], values: &[Sql]) -> Result<String> {
        self.scope.is_ordering = true;
        let keys = self.write_list(keys, |this, key| {
            if let Some(alias) = this.find_alias(&key.expr) {
                return Ok(format!("{}{}", alias.name, key.options));
            }
            let value = this.write_expr(&key.expr)?;
            this.charge(values.len())?;
            let place = values.iter().position(|item| item.text == value.text && value.literal.is_none());
            Ok(format!("{}{}", place.map_or(value.text, |at| (at + 1).to_string()), key.options))
        })?;
        self.scope.is_ordering = false;
        Ok(if keys.is_empty() { keys } else { format!(" ORDER BY {keys}") })
    }

    /// A key of a window or of `WITHIN GROUP`.
    pub(super) fn write_sort_key(&mut self, key: &OrderByExpr) -> Result<String> {
        let OrderByExpr { expr, options, with_fill } = key;
        self.refuse_any(&[(with_fill.is_some(), "WITH FILL")])?;
        Ok(format!("{}{options}", self.write_expr(expr)?.text))
    }

    fn write_limit(&mut self, limit: Option<&LimitClause>, fetch: Option<&Fetch>) -> Result<String> {
        let (limit, offset) = match limit {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => return self.refuse("this form of LIMIT"),
        };
        let limit = match fetch {
            None => limit,
            Some(Fetch { with_ties: false, percent: false, quantity: Some(count) }) if limit.is_none() => Some(count),
            Some(_) => return self.refuse("this form of FETCH"),
        };
        let counts =
            [("LIMIT", limit), ("OFFSET", offset)].into_iter().filter_map(|(word, count)| Some((word, count?)));
        counts.map(|(word, count)| self.write_count(word, count)).collect()
    }

    /// NULL and an empty text mean that there is none.
    fn write_count(&mut self, word: &str, count: &Expr) -> Result<String> {
        let count = self.write_expr(count)?;
        let is_absent = count.kind == Kind::Null || count.find_text() == Some("");
        Ok(if is_absent { String::new() } else { format!(" {word} {}", count.text) })
    }
}

fn find_bare_name(expr: &Expr) -> Option<String> {
    match strip_brackets(expr) {
        Expr::Identifier(name) => Some(fold(name)),
        _ => None,
    }
}

/// For a `*`, the table that it names, if any.
fn find_star(item: &SelectItem) -> Option<Option<String>> {
    match item {
        SelectItem::Wildcard(_) => Some(None),
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) => {
            Some(table.0.last()?.as_ident().map(fold))
        }
        _ => None,
    }
}

/// The name of a column without an alias: that of its column, last key or function. Snowflake takes the whole text of
/// the expression, which would carry constants into logs.
fn make_name(mut expr: &Expr) -> Option<String> {
    while let Expr::Nested(inner) | Expr::Cast { expr: inner, .. } = expr {
        expr = inner;
    }
    match expr {
        Expr::Identifier(name) => Some(fold(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(fold),
        Expr::Function(call) => call.name.0.last()?.as_ident().map(fold),
        Expr::JsonAccess { path, .. } => match path.path.last()? {
            JsonPathElem::Dot { key, .. } => Some(key.to_lowercase()),
            _ => None,
        },
        _ => None,
    }
}
