//! What is declared and known about a materialized view that follows a table of PostgreSQL.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The interval at which a view asks for changes, unless it declares another.
pub const FOLLOW_EVERY_MS: u64 = 1_000;
/// The longest retention of its replaced files. It may rewrite them each second.
pub const FOLLOWED_RETENTION_MAX: Duration = Duration::from_secs(5 * 60);

const UNITS: [(&str, u64); 3] = [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20)];
const USUAL_WAL_BYTES_MAX: u64 = 1 << 30;

/// Makes a materialized view follow its table by logical decoding.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Following {
    /// `None` stands for the usual limit.
    pub wal_bytes_max: Option<u64>,
}

/// A place in the history of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CapturePosition {
    /// It names the server and its start. A position means nothing at another one.
    pub server: String,
    /// A digest of all that can change the table's rows, or hide their changes, without a trace in the slot.
    pub table: String,
    /// The log sequence number.
    pub lsn: u64,
}

/// How far the published rows have followed their table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Capture {
    pub position: CapturePosition,
    /// The bytes of WAL that the slot has held in the last run.
    pub wal_bytes: u64,
    /// Whether the server itself limits the WAL of its slots.
    pub is_wal_limited: bool,
    /// When the last copy of the whole table has ended, how long it has taken, and why it was made.
    pub copied_unix_ms: u64,
    pub copy_ms: u64,
    pub copy_reason: String,
}

impl Following {
    /// Completes "must be".
    pub const SIZE_FORM: &str = "a size such as `512MB` or `2GB`";

    /// Reads the limit on WAL, with PostgreSQL's units.
    pub fn parse_limit(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_uppercase();
        let (count, unit_bytes) = UNITS.iter().find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, *bytes)))?;
        let bytes = count.trim_end().parse::<u64>().ok()?.checked_mul(unit_bytes)?;
        (bytes > 0).then_some(Self { wal_bytes_max: Some(bytes) })
    }

    pub fn write_limit(self) -> Option<String> {
        let bytes = self.wal_bytes_max?;
        let (unit, unit_bytes) = UNITS.into_iter().find(|(_, unit)| bytes.is_multiple_of(*unit)).unwrap_or(UNITS[2]);
        Some(format!("{}{unit}", bytes / unit_bytes))
    }

    pub fn get_wal_bytes_max(self) -> u64 {
        self.wal_bytes_max.unwrap_or(USUAL_WAL_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_and_written_in_the_units_of_postgresql() {
        for (given, written) in [("512MB", "512MB"), ("2 gb", "2GB"), ("1024MB", "1GB"), ("3TB", "3TB")] {
            assert_eq!(Following::parse_limit(given).and_then(Following::write_limit).as_deref(), Some(written));
        }
        for wrong in ["", "GB", "0MB", "1.5GB", "-1GB", "100", "1kB", "99999999999TB"] {
            assert_eq!(Following::parse_limit(wrong), None, "{wrong}");
        }
    }
}
