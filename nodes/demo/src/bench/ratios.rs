//! The times of numbered queries, and how contestants compare over all of them.

use std::{collections::BTreeMap, time::Duration};

use super::table::{Row, median, times};

/// How many of the worst queries are named.
const WORST: usize = 3;

/// By contestant and query, a time for each round.
#[derive(Default)]
pub struct Times(BTreeMap<String, BTreeMap<usize, Vec<Duration>>>);

impl Times {
    pub fn add(&mut self, contestant: &str, query: usize, took: Duration) {
        self.0.entry(contestant.to_owned()).or_default().entry(query).or_default().push(took);
    }

    /// Names the queries whose median time is above 1.5 times the peer's plus 10 ms.
    pub(super) fn list_outliers(&self, ours: &str, peer: &str) -> Row {
        let workload = "those of them above 1.5x plus 10 ms".to_owned();
        let Some(((_, theirs), ours)) = self.find_contestant(peer).zip(self.0.get(ours)) else {
            return (workload, times(None), "none");
        };
        let is_outlier = |(query, own): &(&usize, &Vec<Duration>)| {
            theirs.get(query).is_some_and(|other| median(own.to_vec()) > 1.5 * median(other.clone()) + 0.01)
        };
        let names: Vec<String> = ours.iter().filter(is_outlier).map(|(query, _)| format!("q{query}")).collect();
        (workload, if names.is_empty() { "none".to_owned() } else { names.join(", ") }, "none")
    }

    fn find_contestant(&self, name: &str) -> Option<(&String, &BTreeMap<usize, Vec<Duration>>)> {
        self.0.iter().find(|(with_version, _)| with_version.starts_with(name))
    }

    /// The geometric mean of the ratios of median times, over the queries that both have answered. `peer` may lack its
    /// version.
    pub fn compare(&self, workload: &str, ours: &str, peer: &str, reach: &'static str) -> Row {
        let Some(((peer, theirs), ours)) = self.find_contestant(peer).zip(self.0.get(ours)) else {
            return (format!("{workload}, against {peer}"), times(None), reach);
        };
        let relate = |(query, own): (&usize, &Vec<Duration>)| {
            Some((median(own.clone()) / median(theirs.get(query)?.clone()), *query))
        };
        let mut ratios: Vec<(f64, usize)> = ours.iter().filter_map(relate).collect();
        ratios.sort_by(|one, other| other.0.total_cmp(&one.0));
        let mean = (ratios.iter().map(|(ratio, _)| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
        let worst: Vec<String> =
            ratios.iter().take(WORST).map(|(ratio, query)| format!("q{query} {ratio:.1}x")).collect();
        let measured = match ratios.len() {
            1 => times(Some(mean)),
            count => format!("{mean:.2}x over {count} queries; worst {}", worst.join(", ")),
        };
        (format!("{workload}, against {peer}"), measured, reach)
    }
}
