//! Assigns oids to objects.
//!
//! An oid is a hash of the object's name, so that it is the same on every node and after a restart. If two names have
//! the same hash, the later one gets the next free number.

use std::collections::BTreeSet;

/// PostgreSQL numbers the objects of users from here on.
const FIRST: u32 = 16_384;
/// The number of oids from `FIRST` on that fit a signed integer of 32 bits.
const COUNT: u32 = i32::MAX as u32 - FIRST;
const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x100_0000_01b3;

#[derive(Default)]
pub(super) struct Oids {
    assigned: BTreeSet<u32>,
}

impl Oids {
    /// Assigns an oid to the object whose name has these parts.
    pub(super) fn assign(&mut self, name: &[&str]) -> i64 {
        let mut oid = FIRST + hash_name(name) % COUNT;
        while !self.assigned.insert(oid) {
            oid = FIRST + (oid - FIRST + 1) % COUNT;
        }
        oid.into()
    }
}

/// Hashes the parts with FNV-1a, each followed by a zero byte, and folds the hash to 32 bits.
fn hash_name(name: &[&str]) -> u32 {
    let mut hash = FNV_OFFSET_BASIS;
    for part in name {
        for byte in part.bytes().chain([0]) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        }
    }
    (hash ^ (hash >> 32)) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oid_depends_on_the_name_and_is_given_once() {
        let mut oids = Oids::default();
        let mut others = Oids::default();
        let first = oids.assign(&["table", "a", "bc"]);
        assert!(first >= FIRST.into() && first <= i32::MAX.into());
        assert_ne!(oids.assign(&["table", "ab", "c"]), first);
        assert_eq!(oids.assign(&["table", "a", "bc"]), first + 1);
        assert_eq!(others.assign(&["table", "a", "bc"]), first);
    }
}
