//! Writes the clauses, conditions and expressions that all dialects share; the grammar provides the differences.

use std::{collections::BTreeMap, fmt::Write as _};

use super::{Grammar, ROW_MARK};
use crate::pushdown::ir::{BinaryOp, IsTest, JoinKind, Scalar, Select, TableRef};

/// The whole `SELECT`. `None` if the dialect lacks something that it contains.
pub(super) fn write(grammar: &dyn Grammar, select: &Select) -> Option<String> {
    Writer { grammar, aliases: aliases(select), renamed: list_renamed(select) }.select(select)
}

/// The sub-queries whose columns get other names. DataFusion adds the columns of a sort key to the select list, where it
/// cannot tell `t1.c1` from the alias `c1`.
fn list_renamed(select: &Select) -> Vec<u32> {
    let needs_no_columns =
        |key: &Scalar| !is_computed(key, select) && select.columns.iter().any(|column| column.scalar == *key);
    if select.order.iter().all(|key| needs_no_columns(&key.scalar)) {
        return Vec::new();
    }
    let has_columns = |table: &&TableRef| table.derived.as_ref().is_some_and(|inner| !inner.columns.is_empty());
    list_tables(select).filter(has_columns).map(|table| table.id).collect()
}

/// Whether a sort has to compute this key. The keys of a grouped query are columns of its groups.
fn is_computed(key: &Scalar, select: &Select) -> bool {
    select.group.is_none() && !matches!(key, Scalar::Column { .. })
}

fn list_tables(select: &Select) -> impl Iterator<Item = &TableRef> {
    std::iter::once(&select.from).chain(select.joins.iter().map(|join| &join.table))
}

/// `t1`, `t2`, ... in the order of FROM; none for a single table.
fn aliases(select: &Select) -> BTreeMap<u32, String> {
    if select.joins.is_empty() && select.from.derived.is_none() {
        return BTreeMap::new();
    }
    list_tables(select).enumerate().map(|(at, table)| (table.id, format!("t{}", at + 1))).collect()
}

/// Longest chain of conditions that is written without parentheses. Sources build a tree as deep as the chain is long,
/// and SQLite allows 1,000 levels.
const ROW_MAX: usize = 64;

/// Joins conditions with AND or OR; long chains are split into groups.
fn chained(mut parts: Vec<String>, word: &str) -> String {
    while parts.len() > ROW_MAX {
        let groups = parts.chunks(ROW_MAX).map(|group| match group {
            [one] => one.clone(),
            many => format!("({})", many.join(word)),
        });
        parts = groups.collect();
    }
    parts.join(word)
}

struct Writer<'a> {
    grammar: &'a dyn Grammar,
    aliases: BTreeMap<u32, String>,
    renamed: Vec<u32>,
}

impl Writer<'_> {
    fn select(&self, select: &Select) -> Option<String> {
        let mut out = String::from("SELECT ");
        for (at, column) in select.columns.iter().enumerate() {
            out.push_str(if at == 0 { "" } else { ", " });
            out.push_str(&self.scalar(&column.scalar)?);
            if !matches!(&column.scalar, Scalar::Column { table, name } if *name == column.name && !self.renamed.contains(table))
            {
                let _ = write!(out, " AS {}", self.grammar.quote(&column.name));
            }
        }
        if select.columns.is_empty() {
            // SQLite accepts HAVING without GROUP BY only if an aggregate is selected.
            let is_total = !select.having.is_empty() && select.group.as_ref().is_none_or(Vec::is_empty);
            let mark = if is_total { "count(*)" } else { self.grammar.one() };
            let _ = write!(out, "{mark} AS {}", self.grammar.quote(ROW_MARK));
        }
        let _ = write!(out, " FROM {}", self.table(&select.from)?);
        for join in &select.joins {
            let kind = match join.kind {
                JoinKind::Inner => "INNER JOIN",
                JoinKind::Left => "LEFT JOIN",
                JoinKind::Semi => "LEFT SEMI JOIN",
                JoinKind::Anti => "LEFT ANTI JOIN",
            };
            let on = if join.on.is_empty() { "TRUE".to_owned() } else { self.conditions(&join.on)? };
            let _ = write!(out, " {kind} {} ON {on}", self.table(&join.table)?);
        }
        if !select.filters.is_empty() {
            let _ = write!(out, " WHERE {}", self.conditions(&select.filters)?);
        }
        if let Some(keys) = select.group.as_ref().filter(|keys| !keys.is_empty()) {
            let _ = write!(out, " GROUP BY {}", self.list(keys)?);
        }
        if !select.having.is_empty() {
            let _ = write!(out, " HAVING {}", self.conditions(&select.having)?);
        }
        for (at, key) in select.order.iter().enumerate() {
            out.push_str(if at == 0 { " ORDER BY " } else { ", " });
            out.push_str(&self.grammar.order(&self.write_sort_key(&key.scalar, select)?, key));
        }
        if let Some(limit) = select.limit {
            let _ = write!(out, " LIMIT {limit}");
        }
        Some(out)
    }

    /// DataFusion may reject its own sort if one key is computed from another, so it gets the position of such a key.
    fn write_sort_key(&self, key: &Scalar, select: &Select) -> Option<String> {
        match select.columns.iter().position(|column| column.scalar == *key) {
            Some(at) if is_computed(key, select) && select.order.len() > 1 && self.grammar.is_datafusion() => {
                Some((at + 1).to_string())
            }
            _ => self.operand(key),
        }
    }

    fn table(&self, table: &TableRef) -> Option<String> {
        let name = match &table.derived {
            Some(select) => format!("({})", write(self.grammar, select)?),
            None => format!("{}.{}", self.grammar.quote(&table.schema), self.grammar.quote(&table.name)),
        };
        Some(match self.aliases.get(&table.id) {
            Some(alias) if self.renamed.contains(&table.id) => {
                let columns = table.derived.iter().flat_map(|inner| &inner.columns);
                let names: Vec<String> = columns.map(|column| self.rename(&column.name)).collect();
                format!("{name} AS {alias} ({})", names.join(", "))
            }
            Some(alias) => format!("{name} AS {alias}"),
            None => name,
        })
    }

    fn rename(&self, column: &str) -> String {
        self.grammar.quote(&format!("inner_{column}"))
    }

    fn conditions(&self, all: &[Scalar]) -> Option<String> {
        let parts: Option<Vec<String>> = match all {
            [one] => return self.scalar(one),
            many => many.iter().map(|one| self.operand(one)).collect(),
        };
        Some(chained(parts?, " AND "))
    }

    fn list(&self, scalars: &[Scalar]) -> Option<String> {
        let parts: Option<Vec<String>> = scalars.iter().map(|scalar| self.scalar(scalar)).collect();
        Some(parts?.join(", "))
    }

    /// Writes an `IN` list. DataFusion's parser would take one that begins with a sub-query for that sub-query alone.
    fn write_items(&self, items: &[Scalar]) -> Option<String> {
        let mut parts: Vec<String> = items.iter().map(|item| self.scalar(item)).collect::<Option<_>>()?;
        if let Some(first) = parts.first_mut()
            && self.grammar.is_datafusion()
            && first.trim_start_matches('(').starts_with("SELECT ")
        {
            *first = format!("coalesce({first})");
        }
        Some(parts.join(", "))
    }

    /// An operand of AND or OR, or a key: in parentheses unless it is an atom or a comparison of atoms.
    fn operand(&self, scalar: &Scalar) -> Option<String> {
        match scalar {
            Scalar::Binary { op, left, right } if op.is_comparison() && is_atom(left) && is_atom(right) => {
                self.scalar(scalar)
            }
            Scalar::Case { .. } => self.scalar(scalar),
            other => self.grouped(other),
        }
    }

    fn scalar(&self, scalar: &Scalar) -> Option<String> {
        Some(match scalar {
            Scalar::Column { table, name } => match self.aliases.get(table) {
                Some(alias) if self.renamed.contains(table) => format!("{alias}.{}", self.rename(name)),
                Some(alias) => format!("{alias}.{}", self.grammar.quote(name)),
                None => self.grammar.quote(name),
            },
            Scalar::Literal(value) => self.grammar.literal(value)?,
            Scalar::Page(number) => self.grammar.page(*number)?,
            Scalar::Binary { op, left, right } => self.binary(*op, left, right)?,
            Scalar::Operator { schema, op, left, right } => {
                let (left, right) = (self.grouped(left)?, self.grouped(right)?);
                format!("{left} OPERATOR({}.{}) {right}", self.grammar.quote(schema), op.sql())
            }
            Scalar::And(all) => self.conditions(all)?,
            Scalar::Or(any) => {
                let parts: Option<Vec<String>> = any.iter().map(|one| self.operand(one)).collect();
                chained(parts?, " OR ")
            }
            Scalar::Not(inner) => format!("NOT ({})", self.scalar(inner)?),
            Scalar::Is { scalar, test } => format!("{} {}", self.grouped(scalar)?, is_test(*test)),
            Scalar::InList { needle, list, negated } => {
                format!("{} {}IN ({})", self.grouped(needle)?, not(*negated), self.write_items(list)?)
            }
            Scalar::InSelect { needle, select, negated } => {
                format!("{} {}IN ({})", self.grouped(needle)?, not(*negated), write(self.grammar, select)?)
            }
            Scalar::Select(select) => format!("({})", write(self.grammar, select)?),
            Scalar::Like { text, pattern, negated } => self.like("LIKE", text, pattern, *negated)?,
            Scalar::ILike { text, pattern, negated } if self.grammar.is_datafusion() => {
                self.like("ILIKE", text, pattern, *negated)?
            }
            Scalar::ILike { .. } => return None,
            Scalar::Contains { text, needle } => self.grammar.contains(&self.scalar(text)?, needle)?,
            Scalar::Bytewise(inner) => match inner.as_ref() {
                Scalar::Literal(value) => self.grammar.bytewise_literal(value)?,
                other => self.grammar.bytewise(&self.scalar(other)?)?,
            },
            Scalar::Bytes(inner) => match inner.as_ref() {
                Scalar::Literal(value) => self.grammar.bytes_literal(value)?,
                other => self.grammar.bytes(&self.scalar(other)?)?,
            },
            Scalar::Negative(inner) => format!("- {}", self.grouped(inner)?),
            Scalar::Cast { scalar, to, trying: false } => self.grammar.cast(&self.scalar(scalar)?, to)?,
            Scalar::Cast { scalar, to, trying: true } => self.grammar.try_cast(&self.scalar(scalar)?, to)?,
            Scalar::Case { .. } if !self.grammar.is_datafusion() => return None,
            Scalar::Function { .. } if !self.grammar.writes_functions() => return None,
            Scalar::Case { operand, branches, otherwise } => {
                self.case(operand.as_deref(), branches, otherwise.as_deref())?
            }
            Scalar::Function { name, arguments } => format!("{name}({})", self.list(arguments)?),
            Scalar::Aggregate { function, distinct, arguments, filter } => {
                self.aggregate(function, *distinct, arguments, filter.as_deref())?
            }
        })
    }

    /// In parentheses unless it is an atom.
    fn grouped(&self, scalar: &Scalar) -> Option<String> {
        let text = self.scalar(scalar)?;
        Some(if is_atom(scalar) { text } else { format!("({text})") })
    }

    fn binary(&self, op: BinaryOp, left: &Scalar, right: &Scalar) -> Option<String> {
        Some(format!("{} {} {}", self.grouped(left)?, op.sql(), self.grouped(right)?))
    }

    fn like(&self, word: &str, text: &Scalar, pattern: &str, negated: bool) -> Option<String> {
        let text = self.grammar.like_text(&self.grouped(text)?)?;
        let pattern = self.grammar.literal(&datafusion::common::ScalarValue::from(pattern))?;
        Some(format!("{text} {}{word} {pattern}", not(negated)))
    }

    fn case(
        &self,
        operand: Option<&Scalar>,
        branches: &[(Scalar, Scalar)],
        otherwise: Option<&Scalar>,
    ) -> Option<String> {
        let mut out = String::from("CASE");
        if let Some(operand) = operand {
            let _ = write!(out, " {}", self.grouped(operand)?);
        }
        for (when, then) in branches {
            let _ = write!(out, " WHEN {} THEN {}", self.scalar(when)?, self.scalar(then)?);
        }
        if let Some(otherwise) = otherwise {
            let _ = write!(out, " ELSE {}", self.scalar(otherwise)?);
        }
        out.push_str(" END");
        Some(out)
    }

    fn aggregate(
        &self,
        function: &str,
        distinct: bool,
        arguments: &[Scalar],
        filter: Option<&Scalar>,
    ) -> Option<String> {
        let arguments = match arguments {
            [] => "*".into(),
            arguments => arguments.iter().map(|argument| self.scalar(argument)).collect::<Option<Vec<_>>>()?.join(", "),
        };
        let distinct = if distinct { "DISTINCT " } else { "" };
        let mut out = format!("{function}({distinct}{arguments})");
        if let Some(filter) = filter {
            let _ = write!(out, " FILTER (WHERE {})", self.scalar(filter)?);
        }
        Some(out)
    }
}

/// Whether it binds tighter than any operator.
fn is_atom(scalar: &Scalar) -> bool {
    matches!(
        scalar,
        Scalar::Column { .. }
            | Scalar::Literal(_)
            | Scalar::Page(_)
            | Scalar::Bytewise(_)
            | Scalar::Bytes(_)
            | Scalar::Cast { .. }
            | Scalar::Function { .. }
            | Scalar::Aggregate { .. }
            | Scalar::Select(_)
    )
}

fn not(negated: bool) -> &'static str {
    if negated { "NOT " } else { "" }
}

fn is_test(test: IsTest) -> &'static str {
    match test {
        IsTest::Null => "IS NULL",
        IsTest::NotNull => "IS NOT NULL",
        IsTest::True => "IS TRUE",
        IsTest::NotTrue => "IS NOT TRUE",
        IsTest::False => "IS FALSE",
        IsTest::NotFalse => "IS NOT FALSE",
        IsTest::Unknown => "IS UNKNOWN",
        IsTest::NotUnknown => "IS NOT UNKNOWN",
    }
}
