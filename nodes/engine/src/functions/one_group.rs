//! Computes an aggregate without groups with an accumulator of groups.

use std::fmt::Debug;

use arrow::array::ArrayRef;
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Accumulator, EmitTo, GroupsAccumulator},
};

/// The accumulator has one group from the start. It returns its result only once, so it cannot serve a window.
#[derive(Debug)]
pub(super) struct OneGroup<A>(pub(super) A);

impl<A: GroupsAccumulator + Debug + Sync> Accumulator for OneGroup<A> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(values, &vec![0; values[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.0.evaluate(EmitTo::All)?, 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state(EmitTo::All)?.iter().map(|lists| ScalarValue::try_from_array(lists, 0)).collect()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
