//! Validates governance settings.

use greylag_protocol::{MeshError, Result, state::GovernanceSettings};

/// Largest difference between local time and UTC, in minutes (Line Islands).
const UTC_OFFSET_MINUTES_MAX: u32 = 14 * 60;
/// Largest weight of an organisation; the default is 1.
const WEIGHT_MAX: u32 = 1_000;

pub(super) fn check(settings: &GovernanceSettings) -> Result<()> {
    if settings.environment.trim().is_empty() {
        return Err(MeshError::invalid_resource("`environment` must not be empty"));
    }
    if settings.utc_offset_minutes.unsigned_abs() > UTC_OFFSET_MINUTES_MAX {
        let minutes = settings.utc_offset_minutes;
        return Err(MeshError::invalid_resource(format!(
            "`utc_offset`: {minutes} minutes are over {UTC_OFFSET_MINUTES_MAX}"
        )));
    }
    if let Some((name, weight)) = settings.weights.iter().find(|(_, weight)| !(1..=WEIGHT_MAX).contains(*weight)) {
        return Err(MeshError::invalid_resource(format!(
            "`weights`: {weight} of `{name}` is not between 1 and {WEIGHT_MAX}"
        )));
    }
    let limits_nothing = |at: &usize| {
        let budget = &settings.budgets[*at];
        budget.rows_max.is_none() && budget.bytes_max.is_none()
    };
    // A budget without limits that applies to everybody is valid at the end, after stricter ones. Anywhere else it
    // would hide the budgets after it.
    let last = settings.budgets.len().saturating_sub(1);
    if let Some(at) = (0..last).find(|at| {
        let budget = &settings.budgets[*at];
        let for_all = budget.organisation.is_none() && budget.role.is_none() && budget.agent.is_none();
        for_all && limits_nothing(at)
    }) {
        return Err(MeshError::invalid_resource(format!(
            "`budgets`: entry {} has no limits, applies to everybody and hides the entries after it",
            at + 1
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::state::Budget;

    use super::*;

    #[test]
    fn settings_have_bounds() {
        let rows = |rows_max| Budget { rows_max, ..Budget::default() };
        let check_changed = |change: fn(&mut GovernanceSettings)| {
            let mut settings = GovernanceSettings::default();
            change(&mut settings);
            check(&settings).map_err(|error| error.message)
        };
        assert!(check_changed(|_| ()).is_ok());
        assert!(check_changed(|s| s.utc_offset_minutes = -720).is_ok());
        for (wrong, word) in [
            (check_changed(|s| s.utc_offset_minutes = 900), "utc_offset"),
            (check_changed(|s| s.environment = " ".into()), "environment"),
            (check_changed(|s| s.weights = [("a".to_owned(), 0)].into()), "weights"),
        ] {
            assert!(wrong.unwrap_err().contains(word));
        }
        let budgets = |budgets| check(&GovernanceSettings { budgets, ..GovernanceSettings::default() });
        assert!(budgets(vec![rows(Some(5)), rows(None)]).is_ok());
        assert!(budgets(vec![rows(None), rows(Some(5))]).is_err());
    }
}
