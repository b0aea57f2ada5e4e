//! The times of numbered queries, and how contestants compare over all of them.

use std::{collections::BTreeMap, time::Duration};

use super::peers::{Row, median, times};

/// How many of the worst queries are named.
const WORST: usize = 3;

/// By contestant and query, a time for each round.
#[derive(Default)]
pub struct Times(BTreeMap<String, BTreeMap<usize, Vec<Duration>>>);

impl Times {
    pub fn add(&mut self, contestant: &str, query: usize, took: Duration) {
        self.0.entry(contestant.to_owned()).or_default().entry(query).or_default().push(took);
    }

    /// The geometric mean of the ratios of median times, over the queries that both have answered. `peer` may lack its
    /// version.
    pub fn compare(&self, workload: &str, ours: &str, peer: &str, reach: &'static str) -> Row {
        let found = self.0.iter().find(|(name, _)| name.starts_with(peer));
        let Some(((peer, theirs), ours)) = found.zip(self.0.get(ours)) else {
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
        let measured = format!("{mean:.2}x over {} queries; worst {}", ratios.len(), worst.join(", "));
        (format!("{workload}, against {peer}"), measured, reach)
    }
}
