//! `[audit]`: how a node keeps its audit log.

use std::path::PathBuf;

use greylag_protocol::{MeshError, Result, duration::DAY_MS};
use serde::{Deserialize, Serialize};

/// Smallest value of `file_bytes_max`.
const FILE_BYTES_MIN: u64 = 4 << 10;

/// When audit records are written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditMode {
    /// Records are written shortly after the statement ends; a crash can lose the latest ones. If the log cannot be
    /// written, new statements are refused.
    #[default]
    Relaxed,
    /// No row is returned before a record of its statement is durable.
    Strict,
    /// Nothing is written.
    Off,
}

impl AuditMode {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Relaxed => "relaxed",
            Self::Strict => "strict",
            Self::Off => "off",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Audit {
    pub mode: AuditMode,
    /// `audit` in the data directory if absent.
    pub dir: Option<PathBuf>,
    /// Size and age at which a new file is started.
    pub file_bytes_max: u64,
    pub file_age_ms_max: u64,
    /// How many days files are kept, and their total size in bytes; unlimited if absent. Records that no other node has
    /// confirmed yet are always kept.
    pub keep_days: Option<u32>,
    pub keep_bytes_max: Option<u64>,
    /// How often nodes exchange the latest hashes of their audit chains. Records written since the last exchange could
    /// be removed without detection.
    pub heads_ms: u64,
}

impl Default for Audit {
    fn default() -> Self {
        Self {
            mode: AuditMode::default(),
            dir: None,
            file_bytes_max: 64 << 20,
            file_age_ms_max: DAY_MS,
            keep_days: None,
            keep_bytes_max: None,
            heads_ms: 5_000,
        }
    }
}

impl Audit {
    pub(crate) fn validate(&self) -> Result<()> {
        if self.file_bytes_max < FILE_BYTES_MIN {
            return Err(MeshError::invalid_config(format!("`audit.file_bytes_max` must be at least {FILE_BYTES_MIN}")));
        }
        let counts = [
            ("file_age_ms_max", self.file_age_ms_max),
            ("heads_ms", self.heads_ms),
            ("keep_days", self.keep_days.map_or(1, u64::from)),
        ];
        if let Some((key, _)) = counts.iter().find(|(_, value)| *value == 0) {
            return Err(MeshError::invalid_config(format!("`audit.{key}` must be at least 1")));
        }
        match self.keep_bytes_max {
            Some(keep) if keep < self.file_bytes_max => {
                Err(MeshError::invalid_config("`audit.keep_bytes_max` must be at least `audit.file_bytes_max`"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use greylag_protocol::ErrorCode;

    use super::*;

    #[test]
    fn what_cannot_be_meant_is_refused_by_its_key() {
        Audit::default().validate().unwrap();
        let cases: [(Audit, &str); 5] = [
            (Audit { file_bytes_max: 1, ..Audit::default() }, "file_bytes_max"),
            (Audit { file_age_ms_max: 0, ..Audit::default() }, "file_age_ms_max"),
            (Audit { heads_ms: 0, ..Audit::default() }, "heads_ms"),
            (Audit { keep_days: Some(0), ..Audit::default() }, "keep_days"),
            (Audit { keep_bytes_max: Some(1 << 20), ..Audit::default() }, "keep_bytes_max"),
        ];
        for (audit, key) in cases {
            let error = audit.validate().unwrap_err();
            assert!(error.code == ErrorCode::InvalidConfig && error.message.contains(key), "{error}");
        }
    }
}
