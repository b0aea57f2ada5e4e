//! GraphQL's names for tables, columns and relations, whose own names may be any text.
//!
//! INVARIANT: all names of a scope are valid and different. A name that several things want goes to none of them,
//! unless one is called exactly that; so a new table never silently takes over the name of another.

use std::collections::{BTreeMap, BTreeSet};

use ring::digest::{SHA256, digest};

/// Characters that are kept of a text. Endings make a name longer, and a request must be able to contain it.
const STEM_BYTES_MAX: usize = 120;
/// Bytes of the hash that tells equal names apart.
const SUFFIX_BYTES: usize = 3;

/// Something that needs a name.
pub(super) struct Wish {
    /// What it would be called if every text were a name.
    pub(super) text: String,
    /// Tells it from everything else in the scope, whatever else is there.
    pub(super) identity: String,
}

/// The names of all types, or of one type's fields.
pub(super) struct Scope(BTreeSet<String>);

impl Scope {
    pub(super) fn new<'a>(reserved: impl IntoIterator<Item = &'a str>) -> Self {
        Self(reserved.into_iter().map(str::to_owned).collect())
    }

    /// Names things of equal rank. Those of earlier calls keep theirs.
    pub(super) fn assign_names(&mut self, wishes: &[Wish]) -> Vec<String> {
        let stems: Vec<String> = wishes.iter().map(|wish| make_stem(&wish.text)).collect();
        // For each stem: how many want it, and how many of these are called exactly that.
        let mut rivals: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (wish, stem) in wishes.iter().zip(&stems) {
            let (all, exact) = rivals.entry(stem).or_default();
            (*all, *exact) = (*all + 1, *exact + usize::from(wish.text == *stem));
        }
        let mut take_stem = |wish: &Wish, stem: &String| {
            let (all, exact) = rivals.get(stem.as_str()).copied().unwrap_or_default();
            let is_entitled = if wish.text == *stem { exact == 1 } else { all == 1 && stem != "_" };
            is_entitled && self.0.insert(stem.clone())
        };
        let are_plain: Vec<bool> = wishes.iter().zip(&stems).map(|(wish, stem)| take_stem(wish, stem)).collect();
        let named = stems.iter().zip(wishes).zip(are_plain);
        named
            .map(|((stem, wish), is_plain)| if is_plain { stem.clone() } else { self.add_suffix(stem, &wish.identity) })
            .collect()
    }

    /// A name for what belongs to something that has one: `orders_count`.
    pub(super) fn derive_name(&mut self, name: &str, ending: &str) -> String {
        let text = format!("{}_{ending}", name.trim_end_matches('_'));
        if self.0.insert(text.clone()) { text } else { self.add_suffix(&text, name) }
    }

    fn add_suffix(&mut self, stem: &str, identity: &str) -> String {
        let mut hash = digest(&SHA256, identity.as_bytes());
        loop {
            let name = format!("{}_{}", stem.trim_end_matches('_'), hex::encode(&hash.as_ref()[..SUFFIX_BYTES]));
            if self.0.insert(name.clone()) {
                return name;
            }
            hash = digest(&SHA256, hash.as_ref());
        }
    }
}

/// Each run of other characters than ASCII letters, digits and `_` becomes one `_`. A name cannot begin with a digit,
/// and those that begin with `__` are reserved.
fn make_stem(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty());
    let mut stem = words.collect::<Vec<_>>().join("_");
    if !stem.starts_with(|c: char| c.is_ascii_alphabetic()) {
        stem = format!("_{}", stem.trim_start_matches('_'));
    }
    stem.truncate(STEM_BYTES_MAX);
    stem
}
