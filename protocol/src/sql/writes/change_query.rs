//! Writes the query whose rows describe what `INSERT`, `UPDATE`, `DELETE` or `MERGE` does to a table.
//!
//! A stored row has no identity, so the query returns the whole of each row that is to be removed.
//!
//! ```text
//! UPDATE t SET b = b + 1 WHERE a > 0
//! SELECT t.a, t.b, t.a, CAST((b + 1) AS integer), true, true FROM t WHERE (a > 0)
//! ```

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field};

use super::statement::{Assignment, Form, MergeAction, MergeClause, Pairing, RowChange};
use crate::{
    error::{ErrorCode, MeshError, Result},
    messages::table_step::EditKind,
    name::{TableName, quote_identifier},
    postgres::ColumnType,
    sql::{
        lexemes::{LexemeKind, split_lexemes},
        words::Words,
    },
};

/// The column that tells the rows of a table apart while it is joined.
const ROW_NUMBER: &str = "\"greylag.row\"";

/// A column of the table that is changed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TargetColumn {
    pub name: String,
    data_type: DataType,
    /// The type in SQL. A row has none, and is converted only when it is stored.
    type_name: Option<String>,
    default: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeQuery {
    pub sql: String,
    pub kind: EditKind,
}

/// The table of one statement.
struct Target<'a> {
    columns: &'a [TargetColumn],
    /// Its full name in quotes.
    table: String,
    /// The name in quotes by which expressions know it.
    alias: String,
    /// What stands for it in `FROM`.
    item: String,
}

impl TargetColumn {
    /// `native_type` is the source's name for the column's type.
    pub fn new(field: &Field, native_type: Option<&str>, default: Option<String>) -> Self {
        let column_type = ColumnType::declared(field, native_type);
        // A plain `numeric` would take its digits from the value.
        let digits = match field.data_type() {
            DataType::List(item) => write_digits(item.data_type()),
            other => write_digits(other),
        };
        let brackets = if column_type.is_array { "[]" } else { "" };
        let has_rows = field.data_type().is_nested() && !column_type.is_array;
        let type_name = (!has_rows).then(|| format!("{}{digits}{brackets}", column_type.of.sql_name));
        Self { name: field.name().clone(), data_type: field.data_type().clone(), type_name, default }
    }

    /// Has values cast to this type, which clients see as `text`.
    pub fn set_type(&mut self, name: &str) {
        let brackets = if self.data_type.is_nested() { "[]" } else { "" };
        self.type_name = Some(format!("{name}{brackets}"));
    }

    /// Converts a value to the column's type. `None` and the word `DEFAULT` stand for the column's default.
    pub fn convert(&self, value: Option<&str>) -> String {
        let value = value.filter(|value| !value.eq_ignore_ascii_case("default")).or(self.default.as_deref());
        match (&self.type_name, value.unwrap_or("NULL")) {
            (Some(type_name), value) => format!("CAST(({value}) AS {type_name})"),
            (None, value) => format!("({value})"),
        }
    }

    /// Returns a literal as a text that has the same value in this column, if there is one.
    fn write_as_text(&self, value: &str) -> Option<String> {
        let digits = value.strip_prefix('-').unwrap_or(value);
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_fraction = digits.split_once('.').is_some_and(|(whole, rest)| is_digits(whole) && is_digits(rest));
        let is_truth = value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false");
        let needs_quotes = match &self.data_type {
            DataType::Boolean => is_truth,
            integer if integer.is_integer() => is_digits(digits),
            other if other.is_nested() => return None,
            other => other.is_numeric() && (is_digits(digits) || is_fraction),
        };
        let mut lexemes = split_lexemes(value);
        let is_text = lexemes.next().is_some_and(|first| first.kind == LexemeKind::Text) && lexemes.next().is_none();
        if needs_quotes {
            Some(format!("'{value}'"))
        } else {
            (is_text || value.eq_ignore_ascii_case("null")).then(|| value.to_owned())
        }
    }
}

impl RowChange {
    /// `given` is the number of columns of [`Self::find_inserted_query`]. Fails with GL1003 for an unknown column.
    pub fn write_query(&self, table: &TableName, columns: &[TargetColumn], given: usize) -> Result<ChangeQuery> {
        let alias = quote_identifier(self.alias.as_ref().unwrap_or(&table.table));
        let table = [&table.source, &table.schema, &table.table].map(|part| quote_identifier(part)).join(".");
        let target = Target { columns, item: format!("{table} AS {alias}"), table, alias };
        let (sql, kind) = match &self.form {
            Form::InsertValues { columns, rows } => (target.write_values(columns, rows)?, EditKind::Append),
            Form::InsertQuery { columns, query } => (target.write_inserted(columns, query, given)?, EditKind::Append),
            Form::Update { assignments, from, condition } => {
                (target.write_update(assignments, from.as_deref(), condition.as_deref())?, EditKind::Change)
            }
            Form::Delete { using, condition } => {
                (target.write_delete(using.as_deref(), condition.as_deref()), EditKind::Delete)
            }
            Form::Merge { source, condition, clauses } => {
                (target.write_merge(source, condition, clauses)?, EditKind::Change)
            }
        };
        let is_qualified = self.alias.is_none() && self.table.len() > 1 && kind != EditKind::Append;
        Ok(ChangeQuery {
            sql: if is_qualified { shorten_columns(&sql, &self.table, &target.alias) } else { sql },
            kind,
        })
    }
}

impl Target<'_> {
    /// A column of literals is converted as a whole. The query of a long list is then hardly longer than the statement.
    fn write_values(&self, named: &[String], rows: &[Vec<String>]) -> Result<String> {
        let width = rows.first().map_or(0, Vec::len);
        if rows.iter().any(|row| row.len() != width) {
            return Err(MeshError::syntax("all rows of VALUES must have the same length"));
        }
        let mut written = vec![Vec::new(); rows.len()];
        for (position, column) in self.list_receiving(named, width)?.into_iter().enumerate() {
            let texts: Option<Vec<String>> = rows.iter().map(|row| column.write_as_text(&row[position])).collect();
            let values = texts.unwrap_or_else(|| rows.iter().map(|row| column.convert(Some(&row[position]))).collect());
            written.iter_mut().zip(values).for_each(|(row, value)| row.push(value));
        }
        let rows: Vec<String> = written.iter().map(|row| format!("({})", row.join(","))).collect();
        let query = if width == 0 { "SELECT 1".to_owned() } else { format!("VALUES {}", rows.join(",")) };
        self.write_inserted(named, &query, width)
    }

    fn write_inserted(&self, named: &[String], query: &str, width: usize) -> Result<String> {
        let names: Vec<String> = (0..width).map(|position| format!("c{position}")).collect();
        let values = self.list_inserted(named, &names)?;
        let renamed = if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) };
        Ok(format!("SELECT {} FROM ({query}) AS given{renamed}", name_outputs(values)))
    }

    fn write_update(&self, assignments: &[Assignment], from: Option<&str>, condition: Option<&str>) -> Result<String> {
        let Self { table, alias, item, .. } = self;
        let outputs =
            name_outputs([self.list_old(), self.list_updated(assignments)?, write_flags(true, true)].concat());
        let condition = condition.unwrap_or("true");
        Ok(match from {
            None => format!("SELECT {outputs} FROM {item} WHERE ({condition})"),
            // A row with several partners is updated once, from any of them.
            Some(from) => format!(
                "SELECT DISTINCT ON ({alias}.{ROW_NUMBER}) {outputs} \
                 FROM (SELECT *, row_number() OVER () AS {ROW_NUMBER} FROM {table}) AS {alias}, {from} WHERE ({condition})"
            ),
        })
    }

    fn write_delete(&self, using: Option<&str>, condition: Option<&str>) -> String {
        let mut condition = format!("({})", condition.unwrap_or("true"));
        if let Some(using) = using {
            condition = format!("EXISTS (SELECT 1 FROM {using} WHERE {condition})");
        }
        format!("SELECT {} FROM {} WHERE {condition}", name_outputs(self.list_old()), self.item)
    }

    /// Each clause is a branch of a union, in which only the tables are visible that the clause may read.
    fn write_merge(&self, source: &str, on: &str, clauses: &[MergeClause]) -> Result<String> {
        let item = &self.item;
        let convert_all = |values: Vec<String>| -> Vec<String> {
            self.columns.iter().zip(values).map(|(column, value)| column.convert(Some(&value))).collect()
        };
        let old = || convert_all(self.list_old());
        let none = || convert_all(vec!["NULL".to_owned(); self.columns.len()]);
        let mut branches = Vec::new();
        for (position, clause) in clauses.iter().enumerate() {
            let outputs = match &clause.action {
                MergeAction::Update(assignments) => {
                    [old(), convert_all(self.list_updated(assignments)?), write_flags(true, true)]
                }
                MergeAction::Delete => [old(), none(), write_flags(true, false)],
                MergeAction::Insert { columns, values } => {
                    [none(), self.list_inserted(columns, values)?, write_flags(false, true)]
                }
                MergeAction::Nothing => continue,
            };
            let mut rows = match clause.pairing {
                Pairing::Matched => format!("{item}, {source} WHERE ({on})"),
                Pairing::OnlyInSource => format!("{source} WHERE NOT EXISTS (SELECT 1 FROM {item} WHERE ({on}))"),
                Pairing::OnlyInTarget => format!("{item} WHERE NOT EXISTS (SELECT 1 FROM {source} WHERE ({on}))"),
            };
            for earlier in clauses[..position].iter().filter(|earlier| earlier.pairing == clause.pairing) {
                let unreachable =
                    || MeshError::syntax("a WHEN clause follows one without a condition, and is never reached");
                rows += &format!(" AND ({}) IS NOT TRUE", earlier.condition.as_ref().ok_or_else(unreachable)?);
            }
            rows.extend(clause.condition.iter().map(|condition| format!(" AND ({condition})")));
            branches.push(format!("SELECT {} FROM {rows}", name_outputs(outputs.concat())));
        }
        Ok(branches.join(" UNION ALL "))
    }

    fn list_old(&self) -> Vec<String> {
        self.columns.iter().map(|column| format!("{}.{}", self.alias, quote_identifier(&column.name))).collect()
    }

    fn list_updated(&self, assignments: &[Assignment]) -> Result<Vec<String>> {
        let (named, values): (Vec<String>, Vec<String>) = assignments.iter().cloned().unzip();
        let assigned = self.pair_values(&named, &values)?;
        let choose = |(column, old): (&TargetColumn, String)| match assigned.get(column.name.as_str()) {
            Some(value) => column.convert(Some(value)),
            None => old,
        };
        Ok(self.columns.iter().zip(self.list_old()).map(choose).collect())
    }

    fn list_inserted(&self, named: &[String], values: &[String]) -> Result<Vec<String>> {
        let assigned = self.pair_values(named, values)?;
        Ok(self.columns.iter().map(|column| column.convert(assigned.get(column.name.as_str()).copied())).collect())
    }

    fn pair_values<'v>(&self, named: &[String], values: &'v [String]) -> Result<BTreeMap<&str, &'v str>> {
        let mut assigned = BTreeMap::new();
        for (column, value) in self.list_receiving(named, values.len())?.into_iter().zip(values) {
            if assigned.insert(column.name.as_str(), value.as_str()).is_some() {
                return Err(MeshError::syntax(format!("column `{}` gets more than one value", column.name)));
            }
        }
        Ok(assigned)
    }

    /// Lists the columns that get so many values: the named ones, or else the first ones.
    fn list_receiving(&self, named: &[String], count: usize) -> Result<Vec<&TargetColumn>> {
        let offered = if named.is_empty() { self.columns.len() } else { named.len() };
        if count > offered || (count < offered && !named.is_empty()) {
            return Err(MeshError::syntax(format!("the statement has {count} values for {offered} columns")));
        }
        if named.is_empty() {
            return Ok(self.columns.iter().take(count).collect());
        }
        // No two columns of a table differ only in case.
        let find = |name: &String| {
            let found = self.columns.iter().find(|column| column.name.to_lowercase() == name.to_lowercase());
            found.ok_or_else(|| MeshError::new(ErrorCode::UnknownColumn, format!("the table has no column `{name}`")))
        };
        named.iter().map(find).collect()
    }
}

/// Returns the precision and scale of a decimal in brackets, and nothing for any other type.
pub(super) fn write_digits(data_type: &DataType) -> String {
    match data_type {
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
            format!("({precision},{scale})")
        }
        _ => String::new(),
    }
}

fn write_flags(removes: bool, adds: bool) -> Vec<String> {
    vec![removes.to_string(), adds.to_string()]
}

/// The outputs get names that no expression can mean.
fn name_outputs(values: Vec<String>) -> String {
    let named: Vec<String> =
        values.iter().enumerate().map(|(at, value)| format!("{value} AS \"greylag.{at}\"")).collect();
    named.join(", ")
}

/// Replaces `schema.table.column` by `alias.column`, because the table has an alias in the query.
fn shorten_columns(sql: &str, table: &[String], alias: &str) -> String {
    let mut shortened = String::with_capacity(sql.len());
    let mut copied = 0;
    let mut words = Words::new(sql);
    loop {
        let begin = sql.len() - words.get_rest().len();
        let Ok(parts) = words.read_parts() else {
            if words.next().is_none() {
                return shortened + &sql[copied..];
            }
            continue;
        };
        if let Some((column, qualifier)) = parts.split_last()
            && qualifier == table
        {
            shortened += &format!("{}{alias}.{} ", &sql[copied..begin], quote_identifier(column));
            copied = sql.len() - words.get_rest().len();
        }
    }
}
