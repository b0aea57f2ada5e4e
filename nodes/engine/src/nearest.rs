//! Suggests similar names, by edit distance.

use datafusion::common::utils::quote_identifier;
use greylag_protocol::suggestion::{find_similar_names, suggest_names};

/// Most names suggested.
const OFFERED_MAX: usize = 3;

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
    let edits_max = (desired.chars().count() / 3).max(1);
    let mut similar = find_similar_names(desired, names.iter().copied(), |_| edits_max);
    similar.truncate(OFFERED_MAX);
    similar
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
