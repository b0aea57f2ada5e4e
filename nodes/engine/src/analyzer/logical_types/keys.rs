//! Canonical texts and sort keys of single values.
//!
//! INVARIANT: sort keys compare by their bytes as the values do in the source, and contain no NUL.

use std::{borrow::Cow, net::IpAddr};

use uuid::Uuid;

use super::{json, range::Range};
use crate::catalog::logical_type::{LogicalType, Rules};

/// Added to the exponent of a number so that it is positive. PostgreSQL's stay below 2^18.
const EXPONENT_BIAS: i64 = 1 << 19;

impl LogicalType {
    /// A text as the source would print it after reading it, or as it is if that does not matter. `None` if it is no
    /// value of the type.
    pub(crate) fn read_text<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        match &self.rules {
            Rules::Uuid => read_uuid(text).map(Cow::Owned),
            // MariaDB finds no row for other texts, where PostgreSQL fails.
            Rules::MariaDbUuid => Some(read_uuid(text).map_or(Cow::Borrowed(text), Cow::Owned)),
            Rules::Network { prints_mask } => Some(Network::parse(text)?.print(*prints_mask).into()),
            Rules::Range(of) => Some(Range::parse(text, *of)?.to_string().into()),
            Rules::Enum(_) | Rules::Jsonb | Rules::MySqlJson => self.make_key(text).map(|_| text.into()),
            // It would silently equal none of the values.
            Rules::Ambiguous(_)
                if chrono::NaiveDate::parse_and_remainder(text, "%Y-%m-%d").is_ok() && text.find('-') == Some(4) =>
            {
                None
            }
            _ => Some(text.into()),
        }
    }

    /// `None` if the text is no value of the type, or the type has no sort keys.
    pub(super) fn make_key(&self, text: &str) -> Option<String> {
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

/// The sort key of a decimal number of any size. No key begins with another.
pub(super) fn make_number_key(text: &str) -> Option<String> {
    let (is_negative, unsigned) = match text.strip_prefix('-') {
        Some(unsigned) => (true, unsigned),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if unsigned.eq_ignore_ascii_case("infinity") {
        return Some(if is_negative { "0" } else { "4" }.into());
    }
    if text.eq_ignore_ascii_case("nan") {
        return Some("5".into());
    }
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = i64::from(exponent.parse::<i32>().ok()?);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = digits.trim_start_matches('0');
    let exponent = exponent + digits.len() as i64 - fraction.len() as i64;
    match digits.trim_end_matches('0') {
        "" => Some("2".into()),
        _ if exponent.abs() >= EXPONENT_BIAS => None,
        // `:` comes after all digits, and `.` before them.
        digits if is_negative => {
            let complement: String = digits.bytes().map(|digit| char::from(b'9' - digit + b'0')).collect();
            Some(format!("1{:05x}{complement}:", EXPONENT_BIAS - exponent))
        }
        digits => Some(format!("3{:05x}{digits}.", EXPONENT_BIAS + exponent)),
    }
}

/// An address with the length of its network's prefix.
struct Network {
    address: IpAddr,
    prefix: u32,
}

impl Network {
    fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address = if address.contains(':') {
            IpAddr::V6(address.parse().ok()?)
        } else {
            // Octets may have leading zeros, and those after the prefix may be missing: `10/8`.
            let given: Vec<u8> = address.split('.').map(|octet| octet.parse().ok()).collect::<Option<_>>()?;
            let mut octets = [0; 4];
            octets.get_mut(..given.len())?.copy_from_slice(&given);
            (prefix.unwrap_or(32) as usize / 8 <= given.len()).then_some(IpAddr::from(octets))?
        };
        let prefix = prefix.unwrap_or(count_bits(address));
        (prefix <= count_bits(address)).then_some(Self { address, prefix })
    }

    fn print(&self, with_mask: bool) -> String {
        let Self { address, prefix } = self;
        if with_mask || *prefix < count_bits(*address) { format!("{address}/{prefix}") } else { address.to_string() }
    }

    /// By family, network, length of the prefix, and host.
    fn make_key(&self) -> String {
        let (family, bits) = match self.address {
            IpAddr::V4(address) => (4, u128::from(address.to_bits())),
            IpAddr::V6(address) => (6, address.to_bits()),
        };
        let all = count_bits(self.address);
        let network = bits & u128::MAX.checked_shl(all - self.prefix).unwrap_or(0);
        let digits = all as usize / 4;
        format!("{family}{network:0digits$x}{:02x}{bits:0digits$x}", self.prefix)
    }
}

fn count_bits(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}
