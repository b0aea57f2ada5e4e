//! The steps of a statement's execution, with the names used in `system.queries`, metrics, spans, `EXPLAIN` and the
//! audit log.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

macro_rules! steps {
    ($($name:ident $word:literal $number:expr, $what:literal;)*) => {
        /// A step of a statement's execution.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Step { $(#[doc = $what] $name,)* }

        impl Step {
            pub const ALL: &'static [Step] = &[$(Step::$name,)*];
            /// Its name in columns, metric labels and spans.
            pub const fn name(self) -> &'static str { match self { $(Step::$name => $word,)* } }
            /// Its number in the specification, which does not give the order; `None` if the step is not listed there.
            pub const fn number(self) -> Option<u8> { match self { $(Step::$name => $number,)* } }
            /// Its purpose, in one line.
            pub const fn what(self) -> &'static str { match self { $(Step::$name => $what,)* } }
        }
    };
}

steps! {
    Admission "admission" Some(1), "waits for a free slot, by priority and fair share of the organisation";
    Tables "tables" Some(2), "finds the tables that the statement references";
    Decision "decision" Some(3), "gets the decision of a policy actor";
    Cost "cost" Some(4), "compares the estimated input with the principal's budget";
    Quota "quota" Some(5), "reserves credits in the quotas that are charged";
    RowFilters "row_filters" Some(6), "filters out hidden rows at the scan";
    Dialect "dialect" Some(7), "from a foreign dialect into this one";
    Snapshot "snapshot" Some(8), "chooses the snapshots of the sources";
    Execution "execution" Some(9), "runs sub-queries at the edges and the rest here";
    Repair "repair" Some(10), "rewrites a statement that cannot be planned";
    Masks "masks" Some(11), "masks values at the scan";
    Metering "metering" Some(12), "charges usage before rows are returned";
    Audit "audit" Some(13), "records who did what";
    Planning "planning" None, "from text to a plan that can run";
}

/// Time spent in each step, microseconds. Sent by name, so that steps can be added.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<String, u64>", into = "BTreeMap<&'static str, u64>")]
pub struct StepTimes([u64; Step::ALL.len()]);

impl From<BTreeMap<String, u64>> for StepTimes {
    fn from(named: BTreeMap<String, u64>) -> Self {
        Self(std::array::from_fn(|at| named.get(Step::ALL[at].name()).copied().unwrap_or_default()))
    }
}

impl From<StepTimes> for BTreeMap<&'static str, u64> {
    fn from(times: StepTimes) -> Self {
        times.iter().filter(|(_, us)| *us > 0).map(|(step, us)| (step.name(), us)).collect()
    }
}

impl StepTimes {
    pub fn add(&mut self, step: Step, us: u64) {
        if let Some(sum) = self.0.get_mut(step as usize) {
            *sum = sum.saturating_add(us);
        }
    }

    pub fn get(&self, step: Step) -> u64 {
        self.0.get(step as usize).copied().unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Step, u64)> {
        Step::ALL.iter().map(|step| (*step, self.get(*step)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_thirteen_have_their_numbers_and_each_its_own_place() {
        let numbers: BTreeSet<u8> = Step::ALL.iter().filter_map(|step| step.number()).collect();
        assert_eq!(numbers, (1..=13).collect());
        let names: BTreeSet<&str> = Step::ALL.iter().map(|step| step.name()).collect();
        assert_eq!(names.len(), Step::ALL.len());
        let mut times = StepTimes::default();
        for (at, step) in Step::ALL.iter().enumerate() {
            times.add(*step, at as u64);
            times.add(*step, 1);
        }
        assert!(times.iter().enumerate().all(|(at, (_, us))| us == at as u64 + 1));
    }
}
