//! Words the suggestion that ends an error about an unknown name. The caller decides which names are similar enough.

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
