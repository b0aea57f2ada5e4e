//! Finds the names that are similar to an unknown one, and words the suggestion that ends its error.

/// Names with more characters than this are neither compared nor suggested.
const NAME_CHARS_MAX: usize = 64;

/// Returns the names that are similar to `desired`, the nearest first and each once. Case is ignored. `edits_max` says
/// by how many characters a name may differ.
pub fn find_similar_names<'a>(
    desired: &str,
    names: impl IntoIterator<Item = &'a str>,
    edits_max: impl Fn(&str) -> usize,
) -> Vec<&'a str> {
    let is_compared = |name: &str| name.chars().count() <= NAME_CHARS_MAX;
    if !is_compared(desired) {
        return Vec::new();
    }
    let desired = desired.to_lowercase();
    let mut similar: Vec<(usize, &str)> = Vec::new();
    for name in names.into_iter().filter(|name| is_compared(name)) {
        let edits = strsim::levenshtein(&desired, &name.to_lowercase());
        if edits <= edits_max(name) {
            similar.push((edits, name));
        }
    }
    similar.sort_unstable();
    similar.dedup();
    similar.into_iter().map(|(_, name)| name).collect()
}

/// Returns ``; did you mean `a`, `b` or `c`?``, or an empty string if there are no names.
pub fn suggest_names(names: &[&str]) -> String {
    match names.split_last() {
        None => String::new(),
        Some((only, [])) => format!("; did you mean `{only}`?"),
        Some((last, others)) => format!("; did you mean `{}` or `{last}`?", others.join("`, `")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_several_names_follows_or() {
        assert_eq!(suggest_names(&[]), "");
        assert_eq!(suggest_names(&["a"]), "; did you mean `a`?");
        assert_eq!(suggest_names(&["a", "b"]), "; did you mean `a` or `b`?");
        assert_eq!(suggest_names(&["a", "b", "c"]), "; did you mean `a`, `b` or `c`?");
    }
}
