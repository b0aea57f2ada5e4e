//! Identifies a table definition by a hash of the text that created it, for sources that keep one. Equal texts have
//! equal names on every node, so any edge gives the same result.

/// The definition's name. It contains schema and table.
pub(crate) fn named(schema: &str, table: &str, text: &str) -> String {
    format!("{:016x}/{}/{schema}{table}", fingerprint(text.as_bytes()), schema.len())
}

/// Schema and table in a definition's name; `None` if it is not one.
pub(crate) fn table_of(definition: &str) -> Option<(&str, &str)> {
    let (_, rest) = definition.split_once('/')?;
    let (length, names) = rest.split_once('/')?;
    names.split_at_checked(length.parse().ok()?)
}

/// FNV-1a: distinguishes texts, and need not resist deliberate collisions.
fn fingerprint(text: &[u8]) -> u64 {
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_holds_its_table_and_changes_with_the_text() {
        for (schema, table) in [("main", "t"), ("", "a/b"), ("sch/ema", "ü"), ("7/", "/")] {
            let name = named(schema, table, "CREATE TABLE");
            assert_eq!(table_of(&name), Some((schema, table)));
            assert_ne!(name, named(schema, table, "CREATE TABLe"));
        }
        for wrong in ["", "x", "x/y/z", "x/9/short", "x/1/ü"] {
            assert_eq!(table_of(wrong), None, "{wrong}");
        }
    }
}
