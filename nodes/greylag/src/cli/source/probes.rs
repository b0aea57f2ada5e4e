//! Writes the statements with which `greylag source check` probes one column.

use arrow::datatypes::DataType;

/// Sorted statements ask for so many rows.
const FIRST_ROWS: usize = 5;
/// Longer values are not used as literals.
const LITERAL_BYTES_MAX: usize = 1_000;
/// A column is joined with itself only if no value has more rows.
const JOINED_ROWS_MAX: u64 = 100;

pub(super) struct Column<'a> {
    /// The name is quoted.
    pub name: &'a str,
    pub data_type: &'a DataType,
    /// The column's different values as texts, each with its number of rows.
    pub values: Vec<(String, u64)>,
}

impl Column<'_> {
    /// Returns the same statements for every `table`. The keys of a join come from `unpushed`.
    pub(super) fn write_probes(&self, table: &str, unpushed: &str) -> Vec<String> {
        let name = self.name;
        let select = format!("SELECT t.{name} FROM {table} t");
        let literals = self.choose_literals();
        let conditions = self.write_conditions(&literals).into_iter();
        let mut probes: Vec<String> =
            conditions.map(|condition| format!("{select} WHERE {name} {condition}")).collect();
        for order in ["ASC", "DESC", "DESC NULLS LAST"] {
            probes.push(format!("{select} ORDER BY 1 {order} LIMIT {FIRST_ROWS}"));
        }
        probes.push(format!("SELECT count(*), count({name}) FROM {table} t"));
        probes.push(format!("SELECT min({name}), max({name}) FROM {table} t"));
        probes.push(format!("SELECT {name}, count(*) FROM {table} t GROUP BY 1"));
        if self.data_type.is_integer() || self.data_type.is_decimal() {
            probes.push(format!("SELECT sum({name}) FROM {table} t"));
        }
        if let Some(literal) = literals.first() {
            probes.push(format!("{select} WHERE {name} IN (SELECT {name} FROM {unpushed} k WHERE {name} = {literal})"));
        }
        if self.values.iter().map(|(_, rows)| *rows).max().is_some_and(|rows| rows <= JOINED_ROWS_MAX) {
            probes.push(format!("SELECT count(*) FROM {table} t JOIN {table} u ON t.{name} = u.{name}"));
        }
        probes
    }

    fn write_conditions(&self, literals: &[String]) -> Vec<String> {
        let mut conditions = vec!["IS NULL".to_owned()];
        let Some(middle) = literals.first() else { return conditions };
        conditions.extend(["=", "<>", "<", ">="].map(|operator| format!("{operator} {middle}")));
        conditions.extend(["IN", "NOT IN"].map(|operator| format!("{operator} ({})", literals.join(", "))));
        if self.data_type.is_string() {
            // A collation may ignore the case of letters, or blanks at the end.
            conditions.push(format!("IN (upper({middle}), lower({middle}), {middle} || ' ', '')"));
            conditions.push(format!("LIKE left({middle}, 1) || '%'"));
        }
        conditions
    }

    /// Returns the middle value, followed by those that a system is most likely to misread.
    fn choose_literals(&self) -> Vec<String> {
        let texts = self.values.iter().map(|(text, _)| text.as_str());
        let mut texts: Vec<&str> =
            texts.filter(|text| text.len() <= LITERAL_BYTES_MAX && !text.contains('\0')).collect();
        texts.sort_unstable();
        let chosen = [
            texts.get(texts.len() / 2),
            texts.first(),
            texts.last(),
            texts.iter().max_by_key(|text| text.len()),
            texts.iter().find(|text| !text.is_ascii()),
            texts.iter().find(|text| text.contains(['\'', '\\', '\n'])),
        ];
        chosen.into_iter().flatten().map(|text| quote_text(text)).collect()
    }
}

pub(super) fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
