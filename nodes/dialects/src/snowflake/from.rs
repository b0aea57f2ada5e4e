//! `FROM`: tables, joins, `PIVOT` and `UNPIVOT`.

use std::mem;

use greylag_protocol::{Result, name::quote_identifier};
use sqlparser::ast::{
    Expr, ExprWithAlias, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Join, JoinConstraint, JoinOperator,
    NullInclusion, ObjectName, PivotValueSource, TableAlias, TableFactor, TableWithJoins,
};

use super::{
    names::{Relation, Variants, fold},
    sql::{Kind, Level, Sql, join_texts},
    writer::Writer,
};

impl Writer {
    pub(super) fn write_from(&mut self, items: &[TableWithJoins]) -> Result<String> {
        let mut text = String::new();
        for item in items {
            let joined = self.write_joins(item)?;
            // Joins after a lateral item may name the tables before it, which a comma would hide from them.
            let keeps_left = |join: &Join| {
                !matches!(
                    join.join_operator,
                    JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
                )
            };
            text += match joined.starts_with("LATERAL ") && item.joins.iter().all(keeps_left) {
                _ if text.is_empty() => " FROM ",
                true => " CROSS JOIN ",
                false => ", ",
            };
            text += &joined;
        }
        Ok(text)
    }

    fn write_joins(&mut self, TableWithJoins { relation, joins }: &TableWithJoins) -> Result<String> {
        use JoinOperator as J;
        let mut text = self.write_table(relation)?;
        for Join { relation, global, join_operator } in joins {
            let table = self.write_table(relation)?;
            let (word, constraint) = match join_operator {
                _ if *global => return self.refuse("GLOBAL JOIN"),
                J::CrossJoin(JoinConstraint::None) | J::Join(JoinConstraint::None) | J::Inner(JoinConstraint::None) => {
                    text += &format!(" CROSS JOIN {table}");
                    continue;
                }
                J::Join(constraint) | J::Inner(constraint) | J::CrossJoin(constraint) => ("JOIN", constraint),
                J::Left(constraint) | J::LeftOuter(constraint) => ("LEFT JOIN", constraint),
                J::Right(constraint) | J::RightOuter(constraint) => ("RIGHT JOIN", constraint),
                J::FullOuter(constraint) => ("FULL JOIN", constraint),
                J::AsOf { .. } => return self.refuse("ASOF JOIN"),
                _ => return self.refuse("a join that Snowflake lacks"),
            };
            text += &match constraint {
                JoinConstraint::On(condition) => {
                    format!(" {word} {table} ON {}", self.write_condition(condition)?.text)
                }
                JoinConstraint::Using(names) => {
                    format!(" {word} {table} USING ({})", self.write_list(names, Self::write_table_name)?)
                }
                JoinConstraint::Natural => format!(" NATURAL {word} {table}"),
                JoinConstraint::None => format!(" {word} {table} ON true"),
            };
        }
        Ok(text)
    }

    fn write_table(&mut self, table: &TableFactor) -> Result<String> {
        let text = self.descend(|this| this.write_factor(table))?;
        self.charge(text.len())?;
        Ok(text)
    }

    fn write_factor(&mut self, table: &TableFactor) -> Result<String> {
        match table {
            TableFactor::Table { name, sample: Some(_), .. } => {
                self.write_table_name(name).and_then(|_| self.refuse("SAMPLE"))
            }
            TableFactor::Derived { sample: Some(_), .. } => self.refuse("SAMPLE"),
            TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample: None,
                index_hints,
            } => {
                let text = self.write_table_name(name)?;
                let is_foreign = *with_ordinality
                    || json_path.is_some()
                    || with_hints.len() + partitions.len() + index_hints.len() > 0;
                self.refuse_any(&[
                    (version.is_some(), "time travel with AT, BEFORE or CHANGES"),
                    (args.is_some(), "a table function without TABLE or LATERAL"),
                    (is_foreign, "a clause that Snowflake lacks"),
                ])?;
                self.add_named_table(text, name, alias.as_ref())
            }
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let (text, variants) = self.write_query(subquery)?;
                let text = format!("{}({text})", if *lateral { "LATERAL " } else { "" });
                self.add_relation(text, None, alias.as_ref(), variants)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                Ok(format!("({})", self.write_joins(table_with_joins)?))
            }
            TableFactor::Function { name, args, alias, with_ordinality: false, lateral: _ } => {
                self.write_table_function(name, args, alias.as_ref())
            }
            TableFactor::TableFunction { expr: Expr::Function(call), alias } if call.over.is_none() => match &call.args
            {
                FunctionArguments::List(list) => self.write_table_function(&call.name, &list.args, alias.as_ref()),
                _ => self.refuse("a table function of a query"),
            },
            TableFactor::Pivot { table, aggregate_functions, value_column, value_source, default_on_null, alias } => {
                let (PivotValueSource::List(values), [aggregate], [column]) =
                    (value_source, &aggregate_functions[..], &value_column[..])
                else {
                    return self.refuse("PIVOT without one aggregate and a list of values");
                };
                let list = |this: &mut Self| this.list_pivoted(aggregate, column, values, default_on_null.as_ref());
                let text = self.select_from(table, list)?;
                self.add_relation(format!("({text} GROUP BY ALL)"), None, alias.as_ref(), Variants::default())
            }
            TableFactor::Unpivot { table, value: Expr::Identifier(value), name, columns, null_inclusion, alias } => {
                let mut text = self.select_from(table, |this| this.list_unpivoted(name, value, columns))?;
                if *null_inclusion != Some(NullInclusion::IncludeNulls) {
                    text = format!("SELECT * FROM ({text}) WHERE {} IS NOT NULL", self.write_name(value)?);
                }
                self.add_relation(format!("({text})"), None, alias.as_ref(), Variants::default())
            }
            TableFactor::MatchRecognize { .. } => self.refuse("MATCH_RECOGNIZE"),
            TableFactor::SemanticView { .. } => self.refuse("SEMANTIC_VIEW"),
            _ => self.refuse("this kind of table"),
        }
    }

    /// A common table, `DUAL`, or a table of a source.
    fn add_named_table(&mut self, text: String, name: &ObjectName, alias: Option<&TableAlias>) -> Result<String> {
        let own = name.0.last().and_then(|part| part.as_ident()).map(fold);
        self.charge(self.common.len())?;
        let common = self.common.iter_mut().rfind(|table| name.0.len() == 1 && Some(&table.name) == own.as_ref());
        let variants = common.map(|table| {
            table.is_used = true;
            table.variants.clone()
        });
        if variants.is_none() && text == "dual" {
            let row = "(SELECT NULL AS column1)".to_owned();
            return self.add_relation(row, None, alias, Variants::default());
        }
        self.add_relation(text, own, alias, variants.unwrap_or_default())
    }

    /// Brings a table into scope, and returns its text with the alias.
    pub(super) fn add_relation(
        &mut self,
        text: String,
        name: Option<String>,
        alias: Option<&TableAlias>,
        variants: Variants,
    ) -> Result<String> {
        let (text, name, variants) = match alias {
            Some(alias) => {
                let (written, variants) = self.write_table_alias(alias, variants)?;
                (format!("{text} AS {written}"), Some(fold(&alias.name)), variants)
            }
            // The engine would let an alias of the select list hide a column that has no table.
            None if name.is_none() => (format!("{text} AS \"rows {}\"", self.scope.relations.len()), name, variants),
            None => (text, name, variants),
        };
        self.scope.relations.push(Relation { name, variants, has_sequence: false });
        Ok(text)
    }

    /// A `SELECT` of its own over one table.
    fn select_from(&mut self, table: &TableFactor, list: impl FnOnce(&mut Self) -> Result<String>) -> Result<String> {
        let outer = mem::take(&mut self.scope);
        let table = self.write_table(table)?;
        let text = format!("SELECT {} FROM {table}", list(self)?);
        self.scope = outer;
        Ok(text)
    }

    /// The other columns, which make the groups, and an aggregate for each value. A text keeps its quotes in its name.
    fn list_pivoted(
        &mut self,
        aggregate: &ExprWithAlias,
        column: &Expr,
        values: &[ExprWithAlias],
        default: Option<&Expr>,
    ) -> Result<String> {
        let (Some((function, measured)), Some(key), None) =
            (read_aggregate(&aggregate.expr), find_column(column), &aggregate.alias)
        else {
            return self.refuse("PIVOT of something other than an aggregate of a column");
        };
        let (measured, key) = (self.write_name(measured)?, self.write_name(key)?);
        let default = self.write_exprs(default)?;
        let cells = self.write_list(values, |this, ExprWithAlias { expr, alias }| {
            let value = this.write_expr(expr)?;
            this.refuse_any(&[(value.literal.is_none(), "PIVOT by a value that is no constant")])?;
            let chosen = format!("CASE WHEN {key} = {} THEN {measured} END", value.bind(Level::Sign));
            let mut cell = this.apply(&function, vec![Sql::atom(chosen, Kind::Unknown)])?;
            if !default.is_empty() {
                cell = this.apply("COALESCE", [vec![cell], default.clone()].concat())?;
            }
            let name =
                alias.as_ref().map_or(Ok(quote_identifier(&value.text)), |alias| this.write_column_alias(alias))?;
            Ok(format!("{} AS {name}", cell.text))
        })?;
        let excluded = if measured == key { key } else { format!("{measured}, {key}") };
        Ok(format!("* EXCLUDE ({excluded}), {cells}"))
    }

    /// The other columns, and a row for each of these, with its name as Snowflake stores it.
    fn list_unpivoted(&mut self, name: &Ident, value: &Ident, columns: &[ExprWithAlias]) -> Result<String> {
        let (mut labels, mut names) = (Vec::new(), Vec::new());
        for ExprWithAlias { expr, alias } in columns {
            let Some(column) = find_column(expr) else { return self.refuse("UNPIVOT of something other than columns") };
            let label = alias.as_ref().unwrap_or(column);
            labels.push(Sql::string(&if label.quote_style.is_some() {
                label.value.clone()
            } else {
                label.value.to_uppercase()
            }));
            names.push(self.write_name(column)?);
        }
        let (labels, names) = (join_texts(&labels), names.join(", "));
        let (name, value) = (self.write_column_alias(name)?, self.write_column_alias(value)?);
        Ok(format!("* EXCLUDE ({names}), unnest(ARRAY[{labels}]) AS {name}, unnest(ARRAY[{names}]) AS {value}"))
    }
}

fn find_column(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    }
}

/// The function and the column of `SUM(amount)`.
fn read_aggregate(expr: &Expr) -> Option<(String, &Ident)> {
    let Expr::Function(call) = expr else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(column))] = &list.args[..] else { return None };
    let name = call.name.to_string().to_uppercase();
    let is_plain =
        list.duplicate_treatment.is_none() && list.clauses.is_empty() && call.over.is_none() && call.filter.is_none();
    (is_plain && ["AVG", "COUNT", "MAX", "MIN", "SUM"].contains(&name.as_str())).then_some((name, find_column(column)?))
}
