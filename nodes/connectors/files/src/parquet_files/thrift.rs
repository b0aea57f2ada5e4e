//! Handles the fields of a footer that Arrow's reader gets wrong. A footer is in Thrift's compact protocol.
//!
//! - Some writers, such as Dremio 3, have fields of their own in a column's metadata, with numbers that the format has
//!   since given to others. Arrow's reader does not check the type of a field, and loses its place.
//! - A writer can say that the bounds of a column are not values of it. Arrow's reader keeps that only for bytes.

use std::ops::Range;

/// The numbers of the fields that lead to a column's statistics: row groups, columns, metadata, statistics.
const STATISTICS_PATH: [i64; 4] = [4, 1, 3, 12];
/// These fields of the statistics say whether the maximum and the minimum are exact.
const EXACTNESS_FIELDS: [i64; 2] = [7, 8];
/// The header of a boolean field has its value in place of a type.
const TRUE: u8 = 1;
const FALSE: u8 = 2;
/// Later fields of a column are hints, such as Bloom filters.
const COLUMN_FIELD_MAX: i64 = 13;
const DEPTH_MAX: usize = 32;

/// Returns the footer that the last bytes of a file contain.
pub(super) fn cut_footer(tail: &[u8]) -> Option<&[u8]> {
    let (rest, length) = tail.strip_suffix(b"PAR1")?.split_last_chunk()?;
    Some(&rest[rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?..])
}

/// `None` if the footer is malformed.
pub(super) fn drop_column_hints(footer: &[u8]) -> Option<Vec<u8>> {
    let mut kept = Vec::with_capacity(footer.len());
    let mut from = 0;
    for hint in Walk::through(footer)?.hints {
        kept.extend(&footer[from..hint.start]);
        from = hint.end;
    }
    kept.extend(&footer[from..]);
    Some(kept)
}

/// Returns for each column chunk, in the order of the footer, whether it calls its bounds inexact.
pub(super) fn list_loose_bounds(footer: &[u8]) -> Option<Vec<bool>> {
    Walk::through(footer).map(|walk| walk.are_loose)
}

struct Walk<'a> {
    footer: &'a [u8],
    position: usize,
    /// The places of the later fields of all columns.
    hints: Vec<Range<usize>>,
    are_loose: Vec<bool>,
}

impl<'a> Walk<'a> {
    fn through(footer: &'a [u8]) -> Option<Self> {
        let mut walk = Self { footer, position: 0, hints: Vec::new(), are_loose: Vec::new() };
        walk.read_struct(Some(&STATISTICS_PATH), 0)?;
        Some(walk)
    }

    fn read_bytes(&mut self, count: u64) -> Option<&'a [u8]> {
        let bytes = self.footer[self.position..].get(..count.try_into().ok()?)?;
        self.position += bytes.len();
        Some(bytes)
    }

    fn read_varint(&mut self) -> Option<u64> {
        let length = self.footer[self.position..].iter().take(10).position(|byte| *byte < 0x80)? + 1;
        Some(self.read_bytes(length as u64)?.iter().rfold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
    }

    /// `path` is what remains of [`STATISTICS_PATH`], if the struct lies on it.
    fn read_struct(&mut self, path: Option<&[i64]>, depth: usize) -> Option<()> {
        let is_chunk = matches!(path, Some([_, _]));
        let is_column_metadata = matches!(path, Some([_]));
        let is_statistics = matches!(path, Some([]));
        if is_chunk {
            self.are_loose.push(false);
        }
        let mut field = 0_i64;
        loop {
            let start = self.position;
            let header = self.read_bytes(1)?[0];
            field = match header >> 4 {
                _ if header == 0 => return Some(()),
                0 => (self.read_varint()? >> 1) as i64,
                step => field.saturating_add(step.into()),
            };
            match header & 0x0f {
                FALSE if is_statistics && EXACTNESS_FIELDS.contains(&field) => *self.are_loose.last_mut()? = true,
                TRUE | FALSE => {}
                kind => self.read_value(kind, path.and_then(|path| path.strip_prefix(&[field])), depth + 1)?,
            }
            if is_column_metadata && field > COLUMN_FIELD_MAX {
                self.hints.push(start..self.position);
            }
        }
    }

    fn read_value(&mut self, kind: u8, path: Option<&[i64]>, depth: usize) -> Option<()> {
        match kind {
            _ if depth > DEPTH_MAX => None,
            1..=3 => self.read_bytes(1).map(drop),
            4..=6 => self.read_varint().map(drop),
            7 => self.read_bytes(8).map(drop),
            8 => self.read_varint().and_then(|length| self.read_bytes(length)).map(drop),
            9 | 10 => {
                let header = self.read_bytes(1)?[0];
                let count = if header >> 4 == 15 { self.read_varint()? } else { (header >> 4).into() };
                (0..count).try_for_each(|_| self.read_value(header & 0x0f, path, depth + 1))
            }
            12 => self.read_struct(path, depth),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    /// A footer with one column, whose metadata has the field 13 and then these bytes.
    fn make_footer(later: &[u8]) -> Vec<u8> {
        [&[0x49, 0x1c, 0x19, 0x1c, 0x3c, 0xd5, 0x02], later, &[0, 0, 0, 0x28, 0x01, b'x', 0]].concat()
    }

    #[test]
    fn only_the_later_fields_of_a_column_are_dropped() {
        let list_of_structs = [0x29, 0x1c, 0x16, 0x2c, 0];
        assert_eq!(drop_column_hints(&make_footer(&list_of_structs)), Some(make_footer(&[])));
        let elsewhere = [0xf5, 0x02, 0];
        assert_eq!(drop_column_hints(&elsewhere).as_deref(), Some(&elsewhere[..]));
    }

    #[test]
    fn damaged_footers_end_the_walk() {
        let mut random = StdRng::seed_from_u64(26);
        for _ in 0..20_000 {
            let mut footer = make_footer(&random.random::<[u8; 6]>());
            let at = random.random_range(0..footer.len());
            footer[at] = random.random();
            assert!(drop_column_hints(&footer).is_none_or(|copy| copy.len() <= footer.len()));
        }
        assert_eq!(drop_column_hints(&[0x1c; 10_000]), None);
    }
}
