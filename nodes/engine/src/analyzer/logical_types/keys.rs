//! Canonical texts and sort keys of single values.
//!
//! INVARIANT: sort keys compare by their bytes as the values do in the source, and contain no NUL.

use std::borrow::Cow;

use uuid::Uuid;

use super::json;
use crate::{
    catalog::logical_type::{LogicalType, Rules},
    functions::{json::normalize, network::Network, range::Range},
};

/// Reads single values of a logical type.
pub(crate) trait TypeValues {
    /// A text as the source would print it after reading it, or as it is if that does not matter. `None` if it is no
    /// value of the type.
    fn read_text<'a>(&self, text: &'a str) -> Option<Cow<'a, str>>;

    /// The sort key of a value. `None` if the text is no value of the type, or the type has no sort keys.
    fn make_key(&self, text: &str) -> Option<String>;
}

impl TypeValues for LogicalType {
    fn read_text<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        match &self.rules {
            Rules::Uuid => read_uuid(text).map(Cow::Owned),
            // MariaDB finds no row for other texts, where PostgreSQL fails.
            Rules::MariaDbUuid => Some(read_uuid(text).map_or(Cow::Borrowed(text), Cow::Owned)),
            Rules::Network { prints_mask } => Some(Network::parse(text)?.print(*prints_mask).into()),
            Rules::Range(of) => Some(Range::parse(text, *of)?.to_string().into()),
            Rules::Jsonb => normalize(text).ok().map(Cow::Owned),
            Rules::Enum(_) | Rules::MySqlJson => self.make_key(text).map(|_| text.into()),
            // It would silently equal none of the values.
            Rules::Ambiguous(_)
                if chrono::NaiveDate::parse_and_remainder(text, "%Y-%m-%d").is_ok() && text.find('-') == Some(4) =>
            {
                None
            }
            _ => Some(text.into()),
        }
    }

    fn make_key(&self, text: &str) -> Option<String> {
        let position = |labels: &[String], text: &str| labels.iter().position(|label| label == text);
        match &self.rules {
            Rules::Enum(labels) => Some(format!("{:08x}", position(labels, text)?)),
            Rules::MySqlEnum(labels) => match position(labels, text) {
                Some(position) => Some(format!("{position:08x}")),
                // What MySQL stores for a wrong label. It comes first.
                None => text.is_empty().then(String::new),
            },
            Rules::MySqlSet(labels) => {
                let mut members = text.split(',').filter(|member| !member.is_empty());
                let bit = |member| 1_u64.checked_shl(position(labels, member)?.try_into().ok()?);
                Some(format!("{:016x}", members.try_fold(0, |bits, member| Some(bits | bit(member)?))?))
            }
            Rules::CaseInsensitive { .. } if text.contains('\0') => None,
            Rules::CaseInsensitive { only_ascii: true } => Some(text.to_ascii_lowercase()),
            // One character for each, as `towlower` maps them.
            Rules::CaseInsensitive { .. } => Some(text.chars().filter_map(|c| c.to_lowercase().next()).collect()),
            Rules::Network { .. } => Some(Network::parse(text)?.make_key()),
            Rules::Range(of) => Some(Range::parse(text, *of)?.make_key()),
            Rules::Jsonb | Rules::MySqlJson => json::make_key(text),
            Rules::Uuid | Rules::MariaDbUuid | Rules::Interval | Rules::Ambiguous(_) | Rules::Opaque { .. } => None,
        }
    }
}

/// PostgreSQL accepts braces, and a hyphen after any group of four digits.
fn read_uuid(text: &str) -> Option<String> {
    let text = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or(text);
    let is_grouped = text.split('-').all(|group| !group.is_empty() && group.len().is_multiple_of(4));
    Some(Uuid::try_parse(&text.replace('-', "")).ok().filter(|_| is_grouped)?.to_string())
}
