//! Finds out what a new session is connected to, and applies the settings that reading needs.
//!
//! A pooler must route cancel requests itself, so the process id that it announces is not that of the server process.
//! Behind one, settings are made for each transaction; on a direct connection once, which saves two round trips for
//! each statement.
//!
//! Poolers are detected and not configured, because a forgotten option would harm the application.
//!
//! INVARIANT: no setting is changed that decides what a view, function or policy returns, except by the URL's `options`.

use greylag_protocol::{MeshError, Result, duration::DAY_MS};

use super::{
    errors::ServerError,
    qualify,
    session::{Profile, Session, TextRow, text},
    settings::Settings,
    target::{ServerKind, Target},
};

/// The oldest supported major version.
const VERSION_MIN: u32 = 12;

const FACTS: &str = "SELECT pg_catalog.pg_backend_pid(), pg_catalog.pg_is_in_recovery(), \
    pg_catalog.current_setting('default_transaction_read_only'), pg_catalog.current_setting('statement_timeout')";
/// The connection limits of role and database, -1 for none. They do not apply to superusers.
const LIMITS: &str = "SET LOCAL search_path = pg_catalog; SELECT rolconnlimit, datconnlimit FROM pg_roles, pg_database \
    WHERE rolname = session_user AND datname = current_database() AND NOT rolsuper";
/// With this setting the server does not go on computing for a node that died. Not every operating system has it.
const CLIENT_CHECK: &str = "client_connection_check_interval";
const CLIENT_CHECK_VERSION_MIN: u32 = 14;

pub(super) async fn set_up(session: &mut Session, target: &Target, kind: ServerKind) -> Result<()> {
    if let Some(version) = session.version.filter(|version| *version < VERSION_MIN) {
        let message = format!("PostgreSQL {version} is too old; the oldest supported version is {VERSION_MIN}");
        return Err(MeshError::source_refused(message));
    }
    let facts = read_row(session, target, FACTS).await?;
    check_kind(kind, text(&facts, 1) == "t", text(&facts, 2) == "on")?;
    let is_pooled = text(&facts, 0) != session.key.process_id.to_string();
    let limits = read_optional_row(session, target, LIMITS).await?.unwrap_or_default();
    let hidden = read_optional_row(session, target, &qualify::detection_sql()).await?;

    let mut settings = Settings::default();
    settings.add("application_name", &target.application_name);
    settings.add_all(&target.settings);
    // A repeated scan must return its rows in the same order.
    settings.add("synchronize_seqscans", "off");
    if session.version >= Some(CLIENT_CHECK_VERSION_MIN)
        && read_optional_row(session, target, &format!("SET LOCAL {CLIENT_CHECK} = 500")).await?.is_some()
    {
        settings.add(CLIENT_CHECK, "500");
    }
    if !is_pooled {
        settings.add("default_transaction_read_only", "on");
        settings.add("default_transaction_isolation", "read committed");
        // The statement that compares definitions is then planned once, which halves its time.
        settings.add("plan_cache_mode", "force_generic_plan");
        session.text_rows(&settings.to_sql("SESSION")).await?;
    }
    session.profile = Profile {
        is_pooled,
        local_settings: if is_pooled { settings.to_sql("LOCAL") } else { String::new() },
        own_timeout_ms: timeout_setting_ms(text(&facts, 3)),
        connection_limit: limits.iter().flatten().filter_map(|limit| limit.parse().ok()).min(),
        hides_built_ins: hidden.is_none_or(|row| text(&row, 0) == "t"),
    };
    Ok(())
}

/// Runs `sql` with the URL's settings. The statements of one message are one transaction, so nothing of them stays.
async fn read_row(session: &mut Session, target: &Target, sql: &str) -> Result<TextRow> {
    let sql = format!("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; {} {sql}", target.settings.to_sql("LOCAL"));
    Ok(session.run_simple(&sql, ServerError::to_start_up_error).await?.pop().unwrap_or_default())
}

/// `None` if the server refuses.
async fn read_optional_row(session: &mut Session, target: &Target, sql: &str) -> Result<Option<TextRow>> {
    match read_row(session, target, sql).await {
        Err(error) if session.wire.is_owed() => Err(error),
        outcome => Ok(outcome.ok()),
    }
}

fn check_kind(kind: ServerKind, is_standby: bool, is_read_only: bool) -> Result<()> {
    let found = match kind {
        ServerKind::ReadWrite if is_standby || is_read_only => "read-only",
        ServerKind::ReadOnly if !is_standby && !is_read_only => "not read-only",
        ServerKind::Primary if is_standby => "a standby",
        ServerKind::Standby if !is_standby => "not a standby",
        _ => return Ok(()),
    };
    // Transient: a failover may be under way.
    Err(MeshError::source_unreachable(format!("the server is {found}; see `target_session_attrs`")))
}

/// A time as PostgreSQL shows it (`0`, `500ms`, `30s`, `5min`, `1h`, `1d`) in milliseconds; 0 if it cannot be parsed.
fn timeout_setting_ms(text: &str) -> u64 {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().unwrap_or(0);
    let scale = match unit {
        "s" => 1_000,
        "min" => 60_000,
        "h" => 3_600_000,
        "d" => DAY_MS,
        _ => 1,
    };
    number.saturating_mul(scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_settings_are_read_with_their_units() {
        for (text, ms) in [("0", 0), ("500ms", 500), ("30s", 30_000), ("5min", 300_000), ("2h", 7_200_000), ("?", 0)] {
            assert_eq!(timeout_setting_ms(text), ms, "{text}");
        }
    }
}
