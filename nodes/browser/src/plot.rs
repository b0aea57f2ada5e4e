//! Reduces rows to what a chart can draw. Each bucket keeps its minimum and maximum, so no peak is lost.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::RecordBatch;
use greylag_protocol::{Result, text::csv::spell_value};
use serde::{Deserialize, Serialize};

use crate::{
    error::refuse,
    table::Table,
    value::{Kind, measure_value},
};

const BUCKETS_MAX: usize = 10_000;
const SERIES_MAX: usize = 12;

#[derive(Deserialize)]
pub(crate) struct Plot {
    /// The horizontal axis: the row's position if absent.
    x: Option<usize>,
    y: Vec<usize>,
    /// Each value of this column gets its own series.
    by: Option<usize>,
    buckets: usize,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Points {
    x: Vec<f64>,
    /// The text of each bucket, if the axis is a column of texts.
    labels: Vec<String>,
    series: Vec<Series>,
    /// Whether a bucket stands for a range of `x`.
    is_reduced: bool,
    /// Rows beyond the last bucket or series.
    rows_left_out: usize,
}

#[derive(Serialize)]
struct Series {
    name: String,
    /// The minimum, maximum and sum of each bucket.
    values: Vec<Option<[f64; 3]>>,
}

/// Numbers texts by their first appearance, up to a limit.
#[derive(Default)]
struct Dictionary {
    numbers: BTreeMap<String, usize>,
    texts: Vec<String>,
}

impl Dictionary {
    fn number_text(&mut self, text: Option<String>, limit: usize) -> Option<usize> {
        let text = text.unwrap_or_else(|| "NULL".to_owned());
        if self.texts.len() < limit && !self.numbers.contains_key(&text) {
            self.numbers.insert(text.clone(), self.texts.len());
            self.texts.push(text.clone());
        }
        self.numbers.get(&text).copied()
    }
}

impl Plot {
    pub(crate) fn reduce_rows(&self, table: &Table) -> Result<Points> {
        self.check_columns(table)?;
        let spell = |batch: &RecordBatch, column, row| spell_value(batch.column(column), row, &table.fields[column]);
        let buckets = self.buckets.clamp(1, BUCKETS_MAX);
        let labelled = self.x.filter(|x| Kind::of(table.fields[*x].data_type()) == Kind::Text);
        let mut points = Points::default();
        if labelled.is_none() {
            (points.x, points.is_reduced) = self.divide_axis(table, buckets);
        }
        let (mut labels, mut groups) = (Dictionary::default(), Dictionary::default());
        let mut cells: Vec<Vec<Option<[f64; 3]>>> = vec![vec![None; buckets]; SERIES_MAX];
        for (position, (batch, row)) in table.locate_rows(0..table.rows).enumerate() {
            let bucket = match labelled {
                Some(x) => labels.number_text(spell(batch, x, row)?, buckets),
                None => match self.measure_x(batch, row, position) {
                    Some(x) => points.x.partition_point(|start| *start <= x).checked_sub(1),
                    None => continue,
                },
            };
            let group = match self.by {
                Some(by) => groups.number_text(spell(batch, by, row)?, SERIES_MAX / self.y.len()),
                None => Some(0),
            };
            let (Some(bucket), Some(group)) = (bucket, group) else {
                points.rows_left_out += 1;
                continue;
            };
            for (nth, y) in self.y.iter().enumerate() {
                if let Some(y) = measure_value(batch.column(*y), row) {
                    let [low, high, sum] = cells[group * self.y.len() + nth][bucket].get_or_insert([y, y, 0.0]);
                    (*low, *high, *sum) = (low.min(y), high.max(y), *sum + y);
                }
            }
        }
        if labelled.is_some() {
            (points.x, points.labels) = ((0..labels.texts.len()).map(|at| at as f64).collect(), labels.texts);
        }
        for (name, mut values) in self.name_series(table, &groups.texts).into_iter().zip(cells) {
            values.truncate(points.x.len());
            points.series.push(Series { name, values });
        }
        Ok(points)
    }

    fn check_columns(&self, table: &Table) -> Result<()> {
        if !(1..=SERIES_MAX).contains(&self.y.len()) {
            return Err(refuse(format!("a chart has 1 to {SERIES_MAX} columns of values")));
        }
        for column in self.x.iter().chain(&self.by) {
            table.find_field(*column)?;
        }
        for column in &self.y {
            let field = table.find_field(*column)?;
            if Kind::of(field.data_type()) != Kind::Number {
                return Err(refuse(format!("`{}` has no numbers to draw", field.name())));
            }
        }
        Ok(())
    }

    fn measure_x(&self, batch: &RecordBatch, row: usize, position: usize) -> Option<f64> {
        self.x.map_or(Some(position as f64 + 1.0), |x| measure_value(batch.column(x), row))
    }

    /// Where each bucket starts: at each distinct value if there are few, otherwise at equal distances.
    fn divide_axis(&self, table: &Table, buckets: usize) -> (Vec<f64>, bool) {
        let (mut distinct, mut low, mut high) = (BTreeSet::new(), f64::MAX, f64::MIN);
        let rows = table.locate_rows(0..table.rows).enumerate();
        for x in rows.filter_map(|(position, (batch, row))| self.measure_x(batch, row, position)) {
            (low, high) = (low.min(x), high.max(x));
            if distinct.len() <= buckets {
                distinct.insert((x + 0.0).to_bits());
            }
        }
        if distinct.len() > buckets {
            let width = high / buckets as f64 - low / buckets as f64;
            return ((0..buckets).map(|bucket| low + width * bucket as f64).collect(), true);
        }
        let mut starts: Vec<f64> = distinct.into_iter().map(f64::from_bits).collect();
        starts.sort_unstable_by(f64::total_cmp);
        (starts, false)
    }

    fn name_series(&self, table: &Table, groups: &[String]) -> Vec<String> {
        let names = || self.y.iter().map(|y| table.fields[*y].name());
        match (self.by, self.y.len()) {
            (None, _) => names().cloned().collect(),
            (Some(_), 1) => groups.to_vec(),
            _ => groups.iter().flat_map(|group| names().map(move |name| format!("{group}: {name}"))).collect(),
        }
    }
}
