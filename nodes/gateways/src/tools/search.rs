//! `search_catalog`: ranks tables by where the caller's words occur.

use std::{cmp::Reverse, collections::BTreeMap};

use greylag_protocol::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    ANSWER_BYTES_MAX, Tools,
    catalog::{IS_DATA, Table, quote_name},
    cut_text, drop_empty, take_fitting,
};

const WORDS_MAX: usize = 32;
const TABLES_MAX: usize = 25;
const OUTLINED_MAX: usize = 6;
/// Matching columns that are named for each table.
const COLUMNS_MAX: usize = 8;
const COMMENT_CHARS_MAX: usize = 200;
/// Words of a question that would match almost any description.
const STOP_WORDS: &str = "\
    a all an and are by did do does each for from had has have how in is many me much of on or per show the there to \
    was were what when where which who with";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Search {
    text: Option<String>,
    offset: Option<usize>,
}

/// Stems in lower case, so that `categories` finds `category`. They contain only letters and digits.
fn list_stems(text: &str) -> Vec<String> {
    let text = text.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric());
    let mut stems = Vec::new();
    for word in words.filter(|word| !word.is_empty() && !STOP_WORDS.split(' ').any(|stop| stop == *word)) {
        let stem = ["ies", "s", "y"].iter().find_map(|end| word.strip_suffix(end).filter(|stem| stem.len() > 2));
        let stem = stem.unwrap_or(word).to_owned();
        if !stems.contains(&stem) && stems.len() < WORDS_MAX {
            stems.push(stem);
        }
    }
    stems
}

/// Each word counts once, by the best place in which it occurs.
fn score_table(stems: &[String], places: [(&str, usize); 4]) -> usize {
    let places = places.map(|(text, weight)| (text.to_lowercase(), weight));
    let weigh = |stem: &String| places.iter().filter(|(text, _)| text.contains(stem)).map(|(_, weight)| *weight).max();
    stems.iter().filter_map(weigh).sum()
}

impl Tools<'_> {
    pub(super) async fn search_catalog(self, Search { text, offset }: Search) -> Result<Value> {
        let found = self.rank_tables(&list_stems(text.as_deref().unwrap_or_default())).await?;
        let (matches, offset) = (found.len(), offset.unwrap_or_default());
        let page = found.into_iter().skip(offset).take(TABLES_MAX).map(|(_, entry)| entry).collect();
        let (tables, _) = take_fitting(page, ANSWER_BYTES_MAX - 512);
        let end = offset.saturating_add(tables.len());
        let mut answer = drop_empty(json!({ "matches": matches, "next_offset": (end < matches).then_some(end) }));
        answer["tables"] = tables.into();
        Ok(answer)
    }

    /// The best first, each with its entry of an answer. Without stems, all by their names.
    async fn rank_tables(self, stems: &[String]) -> Result<Vec<(Table, Value)>> {
        let columns = self.find_columns(stems).await?;
        let sql = format!(
            "SELECT source, schema, name, kind, rows, comment, terms, readable FROM greylag.system.tables \
             WHERE {IS_DATA} AND name <> ''"
        );
        let mut found = Vec::new();
        for [source, schema, name, kind, rows, comment, terms, readable] in self.list(&sql, &[]).await? {
            let (about, place) = (format!("{comment} {terms}"), format!("{source} {schema}"));
            let table = Table([source, schema, name]);
            let (names, texts) = columns.get(&table).cloned().unwrap_or_default();
            let score = score_table(stems, [(&table.0[2], 8), (&about, 4), (&texts, 2), (&place, 1)]);
            if score > 0 || stems.is_empty() {
                let entry = json!({
                    "table": table.write(),
                    "kind": kind,
                    "description": cut_text(&comment, COMMENT_CHARS_MAX),
                    "estimated_rows": rows.parse::<u64>().ok(),
                    "matching_columns": names,
                    "readable": (readable != "t").then_some(false),
                });
                // Of two names that match, the shorter one has less else in it.
                let rank = (Reverse(score), if stems.is_empty() { 0 } else { table.0[2].len() });
                found.push(((rank, table), drop_empty(entry)));
            }
        }
        found.sort_by(|(first, _), (second, _)| first.cmp(second));
        Ok(found.into_iter().map(|((_, table), entry)| (table, entry)).collect())
    }

    /// A line with the columns of each table that a text is probably about, as the first thing that a model reads. If
    /// no word matches, as after a typing error, any tables are better than none.
    pub(crate) async fn outline_tables(self, text: &str) -> Result<String> {
        let mut tables = self.rank_tables(&list_stems(text)).await?;
        if tables.is_empty() {
            tables = self.rank_tables(&[]).await?;
        }
        let mut outline = String::new();
        for (table, _) in tables.iter().filter(|(_, entry)| entry.get("readable").is_none()).take(OUTLINED_MAX) {
            let columns = self.describe_columns(table, true).await?;
            let readable = columns.iter().filter(|column| column.get("readable").is_none());
            let columns =
                readable.filter_map(|column| Some([column["name"].as_str()?, column["type"].as_str()?].join(" ")));
            let columns = cut_text(&columns.collect::<Vec<_>>().join(", "), ANSWER_BYTES_MAX / OUTLINED_MAX);
            outline += &format!("{}({columns})", table.write()).replace(char::is_control, " ");
            outline.push('\n');
        }
        Ok(outline)
    }

    /// For each table, the first columns in which a word occurs, and all text about such columns.
    async fn find_columns(self, stems: &[String]) -> Result<BTreeMap<Table, (Vec<String>, String)>> {
        let mut found: BTreeMap<Table, (Vec<String>, String)> = BTreeMap::new();
        if stems.is_empty() {
            return Ok(found);
        }
        let about = "lower(concat_ws(' ', name, comment, tags, terms))";
        let sql = format!(
            "SELECT source, schema, \"table\", name, {about} FROM greylag.system.columns \
             WHERE {IS_DATA} AND {about} ~ $1"
        );
        for [source, schema, table, name, text] in self.list(&sql, &[json!(stems.join("|"))]).await? {
            let (names, texts) = found.entry(Table([source, schema, table])).or_default();
            names.extend((names.len() < COLUMNS_MAX).then(|| quote_name(&name)));
            texts.extend([" ", &text]);
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_searched_by_its_stems() {
        assert_eq!(list_stems("How many ORDERS per category? (.*) order_lines"), ["order", "categor", "line"]);
        let stems = list_stems("orders of customers");
        let score = |name, columns| score_table(&stems, [(name, 8), ("", 4), (columns, 2), ("", 1)]);
        assert_eq!([score("Orders", "order_id customer_id"), score("lines", "order_id"), score("a", "b")], [10, 2, 0]);
    }
}
