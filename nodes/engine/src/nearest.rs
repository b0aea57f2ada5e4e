//! Suggests similar names, by edit distance.

use datafusion::common::utils::quote_identifier;
use greylag_protocol::suggestion::suggest_names;

/// Most names suggested.
const OFFERED_MAX: usize = 3;
/// Longest name in characters that is compared; longer ones are never suggested.
const NAME_CHARS_MAX: usize = 64;

/// `; did you mean `a`?`, or nothing if no name is similar.
pub(crate) fn suggestion(desired: &str, names: &[&str]) -> String {
    suggest_names(&nearest(desired, names))
}

/// The same with names as a statement has to write them.
pub(crate) fn suggest_column(desired: &str, names: &[&str]) -> String {
    let quoted: Vec<_> = nearest(desired, names).into_iter().map(quote_identifier).collect();
    suggest_names(&quoted.iter().map(AsRef::as_ref).collect::<Vec<&str>>())
}

/// At most [`OFFERED_MAX`] names without duplicates, the nearest first. Case is ignored.
pub(crate) fn nearest<'a>(desired: &str, names: &[&'a str]) -> Vec<&'a str> {
    let is_compared = |name: &str| name.chars().count() <= NAME_CHARS_MAX;
    if !is_compared(desired) {
        return Vec::new();
    }
    let (desired, edits_max) = (desired.to_lowercase(), (desired.chars().count() / 3).max(1));
    let edits = |name: &str| strsim::levenshtein(&desired, &name.to_lowercase());
    let compared = names.iter().copied().filter(|name| is_compared(name));
    let mut near: Vec<(usize, &str)> =
        compared.map(|name| (edits(name), name)).filter(|(edits, _)| *edits <= edits_max).collect();
    near.sort_unstable();
    near.dedup();
    near.into_iter().take(OFFERED_MAX).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_names_are_offered_and_far_ones_are_not() {
        let names = ["orders", "customer", "lineitem", "order", "Order_S"];
        assert_eq!(nearest("order", &names), ["order", "orders"]);
        assert_eq!(nearest("CUSTOMERS", &names), ["customer"]);
        assert_eq!(suggestion("linitem", &names), "; did you mean `lineitem`?");
        assert_eq!(suggestion("zzz", &names), "");
    }
}
