//! The result of `EXPLAIN` as text for people: lines that fit a terminal.

use arrow::{
    array::{Array, AsArray, RecordBatch, StringArray},
    datatypes::Schema,
};

use crate::sql::{Token, Tokens};

/// Characters of a line.
pub const WIDTH_MAX: usize = 100;
/// In the metadata of the column `plan`.
pub const MARK: (&str, &str) = ("greylag.layout", "explain");
/// Words before which a line is best broken.
const CLAUSES: [&str; 13] =
    ["and", "from", "group", "having", "inner", "left", "limit", "on", "or", "order", "select", "union", "where"];
/// Width of the column with the names of notes and steps.
const LABEL_WIDTH: usize = 22;

/// Breaks a text at blanks into lines of at most `width` characters: before a clause of SQL, or after a comma, if
/// there is one. Quoted texts stay whole, so that SQL keeps its meaning; a line is longer if one of them is.
pub fn wrap_sql(text: &str, width: usize) -> Vec<&str> {
    let (mut lines, mut begin, mut breaks) = (Vec::new(), 0, Vec::<(u8, usize, usize)>::new());
    let (mut last_end, mut is_after_comma) = (0, false);
    for (token, token_begin, token_end) in Tokens::of(text) {
        if token_begin > last_end && last_end > begin {
            let rank = if CLAUSES.iter().any(|word| token.is(word)) { 2 } else { u8::from(is_after_comma) };
            breaks.push((rank, last_end, token_begin));
        }
        while text[begin..token_end].chars().nth(width).is_some() {
            // A break that leaves most of the line empty is the last choice.
            let best = breaks.iter().max_by_key(|(rank, end, _)| (end - begin > width / 3, *rank, *end));
            let Some(&(_, end, next)) = best else { break };
            lines.push(&text[begin..end]);
            begin = next;
            breaks.retain(|(_, later, _)| *later > end);
        }
        (last_end, is_after_comma) = (token_end, token == Token::Symbol(','));
    }
    lines.push(&text[begin..]);
    lines
}

/// The same for text that is only read: what does not fit is broken anywhere.
pub fn wrap_text(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for mut rest in text.lines().flat_map(|line| wrap_sql(line, width)) {
        while let Some((limit, _)) = rest.char_indices().nth(width.max(1)) {
            let end = rest[..limit].rfind(' ').filter(|blank| *blank > 0).unwrap_or(limit);
            lines.push(rest[..end].to_owned());
            rest = rest[end..].trim_start();
        }
        lines.push(rest.to_owned());
    }
    lines
}

pub fn is_explanation(schema: &Schema) -> bool {
    schema.fields().iter().any(|field| field.metadata().get(MARK.0).is_some_and(|layout| layout == MARK.1))
}

/// The tree of operators, then the other rows with their names. The logical plan and the SQL of sub-queries would
/// repeat the tree.
pub fn write_lines(explanation: &RecordBatch) -> Vec<String> {
    let columns: Vec<&StringArray> = explanation.columns().iter().filter_map(AsArray::as_string_opt).collect();
    let [kinds, plans, sources, nodes, rules] = columns[..] else { return Vec::new() };
    let mut lines = Vec::new();
    for row in 0..explanation.num_rows() {
        let (kind, plan) = (kinds.value(row), plans.value(row));
        let mut operators = None;
        let text = match kind {
            "logical_plan" => continue,
            "physical_plan" | "plan_with_metrics" => {
                lines.extend(plan.lines().chain([""]).map(str::to_owned));
                continue;
            }
            _ if (kind.starts_with("stage ") || kind == "worker") && nodes.is_valid(row) => {
                let (totals, tree) = plan.split_once('\n').unzip();
                operators = tree;
                format!("at {}: {}", nodes.value(row), totals.unwrap_or(plan))
            }
            _ if rules.is_valid(row) => {
                let edges = if nodes.is_valid(row) { nodes.value(row) } else { "no node" };
                format!("{} at {edges}; restart rules {}", sources.value(row), rules.value(row))
            }
            _ if sources.is_valid(row) => format!("{}: {}", sources.value(row), plan.replace('\n', " ")),
            _ => plan.replace('\n', " "),
        };
        for (at, line) in wrap_text(&text, WIDTH_MAX - LABEL_WIDTH).iter().enumerate() {
            lines.push(format!("{:LABEL_WIDTH$}{line}", if at == 0 { kind } else { "" }));
        }
        lines.extend(operators.into_iter().flat_map(|tree| tree.lines().chain([""])).map(str::to_owned));
    }
    lines
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::ArrayRef;

    use super::*;

    #[test]
    fn a_stage_keeps_its_tree_and_names_its_nodes() -> Result<(), arrow::error::ArrowError> {
        let columns = [
            [Some("stage 1"), Some("worker")],
            [Some("tasks=2\nSortExec\n└ EdgeScanExec"), Some("tasks=1")],
            [None, None],
            [Some("n1, n2"), Some("n2")],
            [None, None],
        ];
        let columns = columns.map(|values| ("", Arc::new(StringArray::from_iter(values)) as ArrayRef));
        let (stage, worker) = ("stage 1               at n1, n2: tasks=2", "worker                at n2: tasks=1");
        assert_eq!(
            write_lines(&RecordBatch::try_from_iter(columns)?),
            [stage, "SortExec", "└ EdgeScanExec", "", worker]
        );
        Ok(())
    }

    #[test]
    fn sql_is_broken_before_clauses_and_never_within_quotes() {
        let sql = "SELECT a, b FROM \"my table\" WHERE a = 'one two three four five six' AND b = 2";
        assert_eq!(
            wrap_sql(sql, 28),
            ["SELECT a, b FROM \"my table\"", "WHERE a =", "'one two three four five six'", "AND b = 2"]
        );
        assert_eq!(wrap_sql(sql, 100), [sql]);
    }

    #[test]
    fn text_fits_any_width_and_loses_only_blanks() {
        let text = "it's \"ünclosed, and_one_very_long_word -- no comment /* nor this";
        let squeeze = |text: &str| text.replace(' ', "");
        for width in 1..70 {
            let lines = wrap_text(text, width);
            assert!(lines.iter().all(|line| line.chars().count() <= width), "{lines:?}");
            assert_eq!(squeeze(&lines.concat()), squeeze(text));
        }
    }
}
