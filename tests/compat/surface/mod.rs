//! Compares the public surface of this build with surface.txt, which has one line for each entry.
//!
//! INVARIANT: `GREYLAG_TEST_UPDATE=1` only adds lines.

mod collect;
mod shape;

use std::{collections::BTreeSet, fs, path::Path};

use crate::compat::fixture::locate;

type Entries = BTreeSet<String>;

fn compare_entries(file: &Path, current: &Entries, update: bool) -> Result<(), String> {
    let recorded: Entries = fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
    let join = |entries: &Entries| entries.iter().flat_map(|entry| [entry, "\n"]).collect::<String>();
    let (gone, new) = (join(&(&recorded - current)), join(&(current - &recorded)));
    if !gone.is_empty() {
        return Err(format!("removed or retyped; keep them, as deprecated aliases if need be:\n{gone}new:\n{new}"));
    }
    if update {
        fs::write(file, join(current)).unwrap();
    } else if !new.is_empty() {
        return Err(format!("not recorded; run this test with GREYLAG_TEST_UPDATE=1 to add them for good:\n{new}"));
    }
    Ok(())
}

#[test]
fn the_public_surface_only_grows() {
    let update = std::env::var("GREYLAG_TEST_UPDATE").is_ok_and(|value| value == "1");
    compare_entries(&locate("surface.txt"), &collect::collect_entries(), update).unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn an_update_adds_entries_but_neither_removes_nor_retypes_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let compare = |lines: &str, update| compare_entries(file.path(), &lines.lines().map(Into::into).collect(), update);
    let (recorded, grown) = ("a: text\nb: text\n", "a: text\nb: text\nc: text\n");
    fs::write(&file, recorded).unwrap();
    for update in [false, true] {
        assert_eq!(compare(recorded, update), Ok(()));
        for broken in ["a: text", "a: text\nb: u64", "a: text\nc: text"] {
            let why = compare(broken, update).unwrap_err();
            assert!(why.starts_with("removed or retyped") && why.contains("b: text"), "{why}");
        }
    }
    assert!(compare(grown, false).unwrap_err().contains("GREYLAG_TEST_UPDATE=1"));
    assert_eq!(fs::read_to_string(&file).unwrap(), recorded);
    assert_eq!((compare(grown, true), compare(grown, false)), (Ok(()), Ok(())));
}
