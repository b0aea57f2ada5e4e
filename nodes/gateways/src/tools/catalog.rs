//! What the caller may know of tables, read from the system tables with its own rights.

use arrow::array::Array;
use futures::TryStreamExt;
use greylag_protocol::{ErrorCode, MeshError, Result, name::quote_identifier, postgres::ColumnType, text::written};
use serde_json::{Value, json};

use super::Tools;
use crate::parameters::read_json_row;

/// Rows of one statement about the catalog.
const LISTED_MAX: usize = 200_000;
/// Tables of sources and views, without the mesh's own.
pub(super) const IS_DATA: &str = "(source <> 'greylag' OR schema = 'views')";

/// Source, schema and name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Table(pub [String; 3]);

impl Table {
    /// Its full name in SQL.
    pub(super) fn write(&self) -> String {
        self.0.each_ref().map(|part| quote_name(part)).join(".")
    }

    pub(super) fn to_parameters(&self) -> [Value; 3] {
        self.0.each_ref().map(|part| json!(part))
    }

    /// Whether `name` is the end of its name, or `source.table`.
    fn is_called(&self, name: &str, folds_case: bool) -> bool {
        let [source, schema, table] = self.0.each_ref().map(String::as_str);
        let forms = [&[source, schema, table][..], &[schema, table], &[source, table], &[table]];
        forms.into_iter().any(|parts| {
            let quoted = parts.iter().map(|part| quote_name(part)).collect::<Vec<_>>().join(".");
            let bare = parts.join(".");
            quoted == name || bare == name || folds_case && bare.eq_ignore_ascii_case(&name.replace('"', ""))
        })
    }
}

/// Quotes a name unless that changes nothing. Without the engine's list of reserved words, only the usual ones are
/// known.
pub(super) fn quote_name(name: &str) -> String {
    const RESERVED: &str = "all and any array as asc case cast check column current_date current_user default desc \
                            distinct else end false for from group having in interval is join left like limit not null \
                            offset on or order right select table then to true union user using values when where with";
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
        && !RESERVED.split(' ').any(|word| word == name);
    if is_plain { name.to_owned() } else { quote_identifier(name) }
}

/// A type as it is written in SQL.
pub(super) fn name_type(field: &arrow::datatypes::Field) -> String {
    let kind = ColumnType::of(field);
    format!("{}{}", kind.of.sql_name, if kind.is_array { "[]" } else { "" })
}

impl Tools<'_> {
    /// All rows as texts; NULL is the empty one.
    pub(super) async fn list<const N: usize>(self, sql: &str, parameters: &[Value]) -> Result<Vec<[String; N]>> {
        let mut session = self.session.for_own_statements();
        // That of a statement which is being corrected.
        session.options.resume = Default::default();
        let mut batches = self.service.execute(&session, sql, read_json_row(parameters)?).await?.batches;
        let mut rows = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            if rows.len() + batch.num_rows() > LISTED_MAX {
                let message = format!("more than {LISTED_MAX} entries of the catalog match: use other words");
                return Err(MeshError::new(ErrorCode::FrameTooLarge, message));
            }
            for row in 0..batch.num_rows() {
                let mut texts = [const { String::new() }; N];
                for (text, column) in texts.iter_mut().zip(batch.columns()).filter(|(_, column)| column.is_valid(row)) {
                    *text = written(column, row)?;
                }
                rows.push(texts);
            }
        }
        Ok(rows)
    }

    /// GL1002 unless the caller may know of such a table, GL1009 if there are several.
    pub(super) async fn find_table(self, name: &str) -> Result<Table> {
        let sql = "SELECT source, schema, name FROM greylag.system.tables WHERE name <> '' \
                   AND strpos(lower(replace($1, '\"', '')), lower(replace(name, '\"', ''))) > 0 ORDER BY 1, 2, 3";
        let tables: Vec<Table> = self.list(sql, &[json!(name)]).await?.into_iter().map(Table).collect();
        let find =
            |folds_case| tables.iter().filter(|table| table.is_called(name.trim(), folds_case)).collect::<Vec<_>>();
        let mut found = Some(find(false)).filter(|exact| !exact.is_empty()).unwrap_or_else(|| find(true));
        if found.iter().any(|table| table.0[0] != "greylag") {
            found.retain(|table| table.0[0] != "greylag" || table.0[1] == "views");
        }
        match found[..] {
            [table] => Ok(table.clone()),
            [] => {
                let message = format!("table `{name}` is not known; `search_catalog` finds tables");
                Err(MeshError::new(ErrorCode::UnknownTable, message))
            }
            _ => {
                let names: Vec<String> = found.iter().take(10).map(|table| table.write()).collect();
                Err(MeshError::new(ErrorCode::AmbiguousTable, format!("`{name}` could be {}", names.join(", "))))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_found_by_the_name_that_is_shown_and_by_its_end() {
        let table = Table(["shop", "eu.west", "Order \"lines\""].map(str::to_owned));
        assert_eq!(table.write(), r#"shop."eu.west"."Order ""lines""""#);
        for name in [table.write().as_str(), "shop.Order \"lines\"", "eu.west.Order \"lines\""] {
            assert!(table.is_called(name, false), "{name}");
        }
        let orders = Table(["shop", "public", "order"].map(str::to_owned));
        assert!(orders.is_called("SHOP.Order", true) && !orders.is_called("SHOP.Order", false));
        assert!(!orders.is_called("op.order", true) && orders.write() == "shop.public.\"order\"");
    }
}
