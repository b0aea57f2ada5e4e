//! Counts the steps of the parser and of passes over the syntax tree, and interrupts them when they have used up their
//! budget or the statement has to stop.
//!
//! Most calls from the parser to its dialect cannot return an error, and the parser takes errors for wrong guesses. So
//! the work is interrupted by unwinding, without a panic's message.
//!
//! INVARIANT: metered work changes only values of its own, which are dropped when it is interrupted.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use greylag_ports::stop;
use greylag_protocol::{MeshError, Result};

use super::{too_much, with_room};

/// Steps that any statement may take.
const STEPS_MIN: usize = 5_000_000;
/// Further steps for each byte of its text. Plain statements need fewer than 50.
const STEPS_PER_BYTE: usize = 1_000;
/// Steps between two checks of the stop signal.
const CHECK_STEPS: usize = 64;

thread_local! {
    /// `None` outside of metered work.
    static STEPS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

enum Interrupt {
    OverBudget,
    Stopped(MeshError),
}

/// Charges the current work, and does not return if that has to end. Does nothing outside of metered work.
pub(crate) fn spend_steps(steps: usize) {
    let Some(before) = STEPS_LEFT.get() else { return };
    let Some(left) = before.checked_sub(steps) else { resume_unwind(Box::new(Interrupt::OverBudget)) };
    STEPS_LEFT.set(Some(left));
    if left / CHECK_STEPS != before / CHECK_STEPS
        && let Err(error) = stop::check()
    {
        resume_unwind(Box::new(Interrupt::Stopped(error)));
    }
}

/// Runs work with enough stack. `None` if it needs more steps than these.
pub(crate) fn run_within<T>(steps: usize, work: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
    let outer = STEPS_LEFT.replace(Some(steps));
    let outcome = with_room(|| catch_unwind(AssertUnwindSafe(work)));
    STEPS_LEFT.set(outer);
    match outcome.map_err(|payload| payload.downcast::<Interrupt>().map(|interrupt| *interrupt)) {
        Ok(result) => result.map(Some),
        Err(Ok(Interrupt::OverBudget)) => Ok(None),
        Err(Ok(Interrupt::Stopped(error))) => Err(error),
        Err(Err(panic)) => resume_unwind(panic),
    }
}

/// Runs work on a text of this length. Returns GL1005 if the work is out of all proportion to it.
pub(crate) fn run_metered<T>(text_bytes: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let steps = STEPS_MIN.saturating_add(STEPS_PER_BYTE.saturating_mul(text_bytes));
    run_within(steps, work)?
        .ok_or_else(|| too_much(format_args!("{steps} steps of parsing (it is nested too deeply for its length)")))
}

#[cfg(test)]
mod tests {
    use greylag_ports::stop::Stop;
    use greylag_protocol::ErrorCode;

    use super::*;

    fn take_steps(steps: usize) -> Result<()> {
        (0..steps).for_each(|_| spend_steps(1));
        Ok(())
    }

    #[test]
    fn work_ends_with_its_budget_or_its_statement() {
        assert_eq!(run_within(10, || take_steps(10)), Ok(Some(())));
        assert_eq!(run_within(10, || take_steps(11)), Ok(None));
        assert_eq!(take_steps(100), Ok(()));
        let stop = Stop::default();
        stop.cancel();
        let stopped = stop.within(|| run_within(usize::MAX, || take_steps(CHECK_STEPS)));
        assert_eq!(stopped.map_err(|error| error.code), Err(ErrorCode::Cancelled));
    }
}
