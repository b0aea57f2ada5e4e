//! The obligations of a policy decision: which rows of a table are visible, which columns are masked and which cannot
//! be read. They are derived in `governance::policy` and applied in the engine.
//!
//! INVARIANT: row filters see true values; masks replace values at the scan, below every operation of the statement
//! itself.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{filter::RowFilter, name::TableName};

/// The obligations for one table of a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableObligation {
    pub table: TableName,
    /// Filter for the visible rows. `None`: all rows are visible.
    pub filter: Option<RowFilter>,
    /// Sorted by column, one entry per column.
    pub masks: Vec<ColumnMask>,
    /// Columns that cannot be read, as if they did not exist. Sorted by column, one entry per column.
    pub hidden: Vec<HiddenColumn>,
    /// Ids of the policies that determined the visible rows, sorted.
    pub policies: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HiddenColumn {
    pub column: String,
    /// Ids of the policies that hide the column, sorted.
    pub policies: Vec<String>,
}

/// How the values of a column are masked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ColumnMask {
    pub column: String,
    /// Strongest first. For each row, the first matching rule applies; without a match, the value stays visible.
    pub rules: Vec<MaskRule>,
}

/// Its rules, without the column: `full where ward = 'north', else hash`.
impl fmt::Display for ColumnMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self.rules.iter().map(|rule| match &rule.when {
            Some(when) => format!("{} where {when}", rule.mask),
            None => rule.mask.to_string(),
        });
        f.write_str(&rules.collect::<Vec<_>>().join(", else "))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaskRule {
    pub mask: Mask,
    /// Rows to which it applies. `None`: all rows; this is always the last rule.
    pub when: Option<RowFilter>,
    /// Ids of the policies that require the mask, sorted.
    pub policies: Vec<String>,
}

/// How a value is masked. The column's type does not change; NULL stays NULL except under `Redact`.
///
/// The variants are ordered by how much they reveal, strongest last; within one kind, see [`Mask::strength`].
/// `governance::policy::mask::apply` defines the result of each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Mask {
    /// Dates and timestamps: truncated to the unit, in UTC.
    Truncate(DateUnit),
    /// Text: keeps the first and last characters and replaces each other one by `fill`. If the text is not longer than
    /// the kept parts together, all of it is replaced.
    Partial { first: u32, last: u32, fill: char },
    /// Text: 32 hexadecimal digits of SHA-256 over salt and text. 64-bit integers: the first 63 bits of the hash. Equal
    /// values have equal masks within one mesh.
    Hash,
    /// Text: replaces each character by `*`.
    Full,
    /// Text: this text, also in place of NULL.
    Redact(String),
    /// Replaces the value by NULL.
    Null,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub enum DateUnit {
    Hour,
    Day,
    Month,
    Quarter,
    Year,
}

impl Mask {
    /// A total order. Of two masks, the one with the greater strength applies.
    pub fn strength(&self) -> impl Ord + use<> {
        match self {
            Mask::Truncate(unit) => (0, *unit as u64, 0, String::new()),
            // Stronger if it keeps fewer characters; for equal numbers, if it keeps fewer at the start.
            Mask::Partial { first, last, fill } => {
                let shown = u64::from(*first) + u64::from(*last);
                (1, u64::MAX - shown, u64::from(u32::MAX - first), fill.to_string())
            }
            Mask::Hash => (2, 0, 0, String::new()),
            Mask::Full => (3, 0, 0, String::new()),
            Mask::Redact(text) => (4, 0, 0, text.clone()),
            Mask::Null => (5, 0, 0, String::new()),
        }
    }
}

/// The mask as written in a policy's `@mask`.
impl fmt::Display for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mask::Truncate(unit) => write!(f, "date:{unit}"),
            Mask::Partial { first, last, fill } => write!(f, "partial:{first}{fill}{last}"),
            Mask::Hash => f.write_str("hash"),
            Mask::Full => f.write_str("full"),
            Mask::Redact(text) => write!(f, "redact:{text}"),
            Mask::Null => f.write_str("null"),
        }
    }
}

impl fmt::Display for DateUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DateUnit::Hour => "hour",
            DateUnit::Day => "day",
            DateUnit::Month => "month",
            DateUnit::Quarter => "quarter",
            DateUnit::Year => "year",
        })
    }
}

/// What a policy that is not enforced would have changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Notice {
    pub mode: NoticeMode,
    /// Ids of the policies, sorted.
    pub policies: Vec<String>,
    /// One line of text without values of rows.
    pub change: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub enum NoticeMode {
    /// Reported to the client and in the audit log.
    Warn,
    /// Reported in the audit log only.
    Log,
}

/// The salt of hash masks, which are equal for equal values within one mesh. It is never in the log, because nodes that
/// only serve a source can read the log.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaskSalt(pub Vec<u8>);

impl fmt::Debug for MaskSalt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MaskSalt(***)")
    }
}
