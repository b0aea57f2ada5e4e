//! Collects the keys of changed rows from the messages of `pgoutput`, in version 1 of its protocol.
//!
//! INVARIANT: a change of the table whose key cannot be read is an error, and so is a message that is not known.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{MeshError, Result};

/// Most keys, and most bytes of their texts, that one request reads. More changes are a reason for a copy.
const KEYS_MAX: usize = 1_000_000;
const KEY_BYTES_MAX: usize = 32 << 20;
/// The flag of a column that belongs to the replica identity.
const IN_IDENTITY: u8 = 1;

/// The texts of a key's columns.
pub(super) type Key = Vec<String>;

/// The transactions that a snapshot sees. Messages have only the lower 32 bits of their numbers.
pub(super) struct Visibility {
    first_unstarted: u32,
    running: BTreeSet<u32>,
}

impl Visibility {
    /// Reads `xmin:xmax:running,running`.
    pub(super) fn parse(snapshot: &str) -> Option<Self> {
        let read_number = |number: &str| number.parse::<u64>().ok().map(|number| number as u32);
        let (_, rest) = snapshot.split_once(':')?;
        let (first_unstarted, running) = rest.split_once(':')?;
        let running = running.split_terminator(',').map(read_number).collect::<Option<_>>()?;
        Some(Self { first_unstarted: read_number(first_unstarted)?, running })
    }

    /// The numbers of transactions wrap around.
    fn sees(&self, transaction: u32) -> bool {
        transaction.wrapping_sub(self.first_unstarted).cast_signed() < 0 && !self.running.contains(&transaction)
    }
}

/// The keys that the visible transactions have changed in one table.
pub(super) struct ChangedKeys<'a> {
    relations: &'a [u32],
    key_names: &'a [&'a str],
    visibility: &'a Visibility,
    /// The positions of the key's columns in the rows of each relation that has been described with them.
    key_positions: BTreeMap<u32, Vec<usize>>,
    /// Whether the snapshot sees the transaction whose messages are being read.
    is_seen: bool,
    /// The position of the first commit that the snapshot does not see.
    first_unseen: Option<u64>,
    keys: BTreeSet<Key>,
    key_bytes: usize,
}

#[derive(Clone, Copy)]
enum Value<'m> {
    Null,
    /// A value that is stored outside of its row is left out if it has not changed.
    Unchanged,
    Text(&'m [u8]),
}

impl<'a> ChangedKeys<'a> {
    pub(super) fn new(relations: &'a [u32], key_names: &'a [&'a str], visibility: &'a Visibility) -> Self {
        Self {
            relations,
            key_names,
            visibility,
            key_positions: BTreeMap::new(),
            is_seen: false,
            first_unseen: None,
            keys: BTreeSet::new(),
            key_bytes: 0,
        }
    }

    /// Returns the keys, and the position from which the slot has to be read again for what the snapshot does not see.
    pub(super) fn finish(self) -> (Vec<Key>, Option<u64>) {
        (self.keys.into_iter().collect(), self.first_unseen)
    }

    pub(super) fn read_message(&mut self, message: &[u8]) -> Result<()> {
        let mut fields = Fields(message);
        match fields.take_byte()? {
            b'B' => self.read_begin(fields),
            b'R' => self.read_relation(fields),
            b'I' | b'U' | b'D' => self.read_change(fields),
            b'T' => self.read_truncation(fields),
            // These are commits, origins and types.
            b'C' | b'O' | b'Y' => Ok(()),
            _ => Err(report_unreadable()),
        }
    }

    fn read_begin(&mut self, mut fields: Fields<'_>) -> Result<()> {
        let commit_lsn = u64::from_be_bytes(fields.take()?);
        let _commit_time: [u8; 8] = fields.take()?;
        self.is_seen = self.visibility.sees(fields.take_number()?);
        if !self.is_seen {
            self.first_unseen.get_or_insert(commit_lsn);
        }
        Ok(())
    }

    fn read_relation(&mut self, mut fields: Fields<'_>) -> Result<()> {
        let relation = fields.take_number()?;
        let _schema = fields.take_name()?;
        let _table = fields.take_name()?;
        let _identity = fields.take_byte()?;
        let mut identifying = Vec::new();
        for _ in 0..fields.take_count()? {
            let is_identifying = fields.take_byte()? & IN_IDENTITY != 0;
            identifying.push(Some(fields.take_name()?).filter(|_| is_identifying));
            let _type_and_modifier: [u8; 8] = fields.take()?;
        }
        let find = |name: &&str| identifying.iter().position(|column| *column == Some(name.as_bytes()));
        match self.key_names.iter().map(find).collect() {
            Some(positions) => self.key_positions.insert(relation, positions),
            None => self.key_positions.remove(&relation),
        };
        Ok(())
    }

    /// An insertion has a new row, and a deletion an old one. An update has an old one too if the key has changed, or
    /// is stored outside of the row.
    fn read_change(&mut self, mut fields: Fields<'_>) -> Result<()> {
        let relation = fields.take_number()?;
        if !self.is_seen || !self.relations.contains(&relation) {
            return Ok(());
        }
        let lacks_key = || report_gap("the WAL has a change of the table without its key");
        let positions = self.key_positions.get(&relation).ok_or_else(lacks_key)?.clone();
        let mut former: Option<Key> = None;
        loop {
            if !matches!(fields.take_byte()?, b'K' | b'O' | b'N') {
                return Err(report_unreadable());
            }
            let row = fields.take_row()?;
            let read_column = |(at, position): (usize, &usize)| match row.get(*position)? {
                Value::Text(text) => String::from_utf8(text.to_vec()).ok(),
                Value::Unchanged => former.as_ref().map(|former| former[at].clone()),
                Value::Null => None,
            };
            let key: Key =
                positions.iter().enumerate().map(read_column).collect::<Option<_>>().ok_or_else(lacks_key)?;
            self.add_key(key.clone())?;
            if fields.0.is_empty() {
                return Ok(());
            }
            former = Some(key);
        }
    }

    fn read_truncation(&self, mut fields: Fields<'_>) -> Result<()> {
        let count = fields.take_number()?;
        let _options = fields.take_byte()?;
        for _ in 0..count {
            if self.relations.contains(&fields.take_number()?) {
                return Err(report_gap("the table was truncated"));
            }
        }
        Ok(())
    }

    fn add_key(&mut self, key: Key) -> Result<()> {
        let bytes: usize = key.iter().map(String::len).sum();
        if self.keys.insert(key) {
            self.key_bytes += bytes;
        }
        if self.keys.len() > KEYS_MAX || self.key_bytes > KEY_BYTES_MAX {
            return Err(report_gap("more rows have changed at once than one refresh looks up"));
        }
        Ok(())
    }
}

/// The rest of a message.
struct Fields<'m>(&'m [u8]);

impl<'m> Fields<'m> {
    fn take<const BYTES: usize>(&mut self) -> Result<[u8; BYTES]> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(report_unreadable)?;
        self.0 = rest;
        Ok(*taken)
    }

    fn take_byte(&mut self) -> Result<u8> {
        self.take().map(u8::from_be_bytes)
    }

    fn take_count(&mut self) -> Result<u16> {
        self.take().map(u16::from_be_bytes)
    }

    fn take_number(&mut self) -> Result<u32> {
        self.take().map(u32::from_be_bytes)
    }

    fn take_bytes(&mut self, length: usize) -> Result<&'m [u8]> {
        self.0.split_off(..length).ok_or_else(report_unreadable)
    }

    fn take_name(&mut self) -> Result<&'m [u8]> {
        let name = self.take_bytes(self.0.iter().take_while(|byte| **byte != 0).count())?;
        self.take_byte()?;
        Ok(name)
    }

    fn take_row(&mut self) -> Result<Vec<Value<'m>>> {
        let mut row = Vec::new();
        for _ in 0..self.take_count()? {
            row.push(match self.take_byte()? {
                b'n' => Value::Null,
                b'u' => Value::Unchanged,
                b't' => {
                    let length = self.take_number()?;
                    Value::Text(self.take_bytes(length as usize)?)
                }
                _ => return Err(report_unreadable()),
            });
        }
        Ok(row)
    }
}

/// Returns the error of a slot or a table whose changes are not known.
pub(super) fn report_gap(reason: &str) -> MeshError {
    MeshError::source_refused(reason)
}

fn report_unreadable() -> MeshError {
    report_gap("the slot has a message that cannot be read")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    const RELATION: &[u8] =
        b"R\0\0\0\x07public\0t\0d\0\x02\0v\0\0\0\0\x19\xff\xff\xff\xff\x01id\0\0\0\0\x19\xff\xff\xff\xff";
    /// The key `a` becomes `b`, and the value beside it is left out.
    const UPDATE: &[u8] = b"U\0\0\0\x07K\0\x02nt\0\0\0\x01aN\0\x02ut\0\0\0\x01b";

    fn begin(lsn: u64, transaction: u32) -> Vec<u8> {
        [&b"B"[..], &lsn.to_be_bytes(), &[0; 8], &transaction.to_be_bytes()].concat()
    }

    fn collect(snapshot: &str, messages: &[&[u8]]) -> Result<(Vec<Key>, Option<u64>)> {
        let visibility = Visibility::parse(snapshot).unwrap();
        let mut changed = ChangedKeys::new(&[7], &["id"], &visibility);
        messages.iter().try_for_each(|message| changed.read_message(message))?;
        Ok(changed.finish())
    }

    #[test]
    fn only_what_the_snapshot_sees_is_collected_and_passed() {
        let keys = vec![vec!["a".to_owned()], vec!["b".to_owned()]];
        // The last snapshots lie just after the numbers have wrapped around.
        for (snapshot, transaction, is_seen) in [
            ("10:20:12,15", 11, true),
            ("10:20:12,15", 15, false),
            ("10:20:", 20, false),
            ("4294967290:4294967300:", u32::MAX, true),
            ("4294967290:4294967300:4294967299", 3, false),
        ] {
            let found = collect(snapshot, &[&begin(99, transaction), RELATION, UPDATE]).unwrap();
            assert_eq!(found, if is_seen { (keys.clone(), None) } else { (Vec::new(), Some(99)) }, "{snapshot}");
        }
    }

    #[test]
    fn a_change_without_its_key_is_an_error() {
        let start = begin(1, 1);
        let without_old_row = b"U\0\0\0\x07N\0\x02nu";
        let truncation = b"T\0\0\0\x01\0\0\0\0\x07";
        assert!(collect("5:5:", &[&start, UPDATE]).is_err());
        for message in [&without_old_row[..], truncation, b"M", b""] {
            assert!(collect("5:5:", &[&start, RELATION, message]).is_err(), "{message:?}");
        }
        let with_old_row = b"U\0\0\0\x07K\0\x02nt\0\0\0\x01aN\0\x02nu";
        assert_eq!(collect("5:5:", &[&start, RELATION, with_old_row]).unwrap().0, [["a"]]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn damaged_messages_never_give_a_key_of_another_length(at in 0..RELATION.len() + UPDATE.len(), byte: u8) {
            let mut both = [RELATION, UPDATE].concat();
            both[at] = byte;
            let (relation, update) = both.split_at(RELATION.len());
            if let Ok((keys, _)) = collect("5:5:", &[&begin(1, 1), relation, update]) {
                prop_assert!(keys.iter().all(|key| key.len() == 1));
            }
        }
    }
}
