//! Writes lists and maps as the strings that system tables show.

/// Joins the items with commas, as in `n1,n2`.
pub fn join_items(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}

/// Joins names and their values, as in `a=1,b=2`.
pub fn join_pairs<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    join_items(pairs.into_iter().map(|(name, value)| format!("{name}={value}")))
}

/// Joins the items, or returns `None` if there are none.
pub fn join_unless_empty(items: &[String], separator: &str) -> Option<String> {
    if items.is_empty() { None } else { Some(items.join(separator)) }
}
