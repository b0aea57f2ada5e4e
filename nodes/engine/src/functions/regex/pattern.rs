//! A compiled regular expression, which finds matches with their groups.

use std::{cell::Cell, ops::Range};

use datafusion::common::Result;
use fancy_regex::{CompileError, Error, Regex, RegexBuilder};

use super::{
    preferred::{Groups, choose_match, find_by_walking},
    translate::{Flags, Translation, reject_pattern, translate},
    tree::Tree,
};
use crate::{
    functions::{call::unsupported, growth::limit_program},
    limits::stop::check,
};

/// A pattern checks the stop signal whenever it has searched this many bytes. All threads of a statement share the
/// signal's lock, so a check for each match would cost more than a short search.
const CHECK_BYTES: usize = 4_096;
/// A search counts as at least this many bytes, since one that steps back can be slow in a short text too.
const SEARCH_BYTES_MIN: usize = 256;

/// Which of the matches that begin at one place counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// The longest or the shortest one counts, as in PostgreSQL.
    Preferred,
    /// The one with the first alternatives that succeed counts, as in DuckDB and Trino.
    First,
}

pub(super) struct Pattern {
    regex: Regex,
    /// Whether each match goes on to the end of the text, beyond what `regex` finds.
    is_open_ended: bool,
    translation: Translation,
    rule: Rule,
    /// The tree is there if another match may count than the one that `regex` finds.
    tree: Option<Tree>,
    unchecked_bytes: Cell<usize>,
}

impl Pattern {
    pub(super) fn new(pattern: &str, flags: Flags, rule: Rule) -> Result<Self> {
        check()?;
        let translation = translate(pattern, flags)?;
        let head = translation.strip_open_end();
        let regex = build_regex(head.as_ref().unwrap_or(&translation.pattern), limit_program(pattern))?;
        let tree = if rule == Rule::Preferred { Tree::parse(&translation) } else { None };
        Ok(Self {
            regex,
            is_open_ended: head.is_some(),
            translation,
            rule,
            tree: tree.filter(|tree| !tree.is_plain()),
            unchecked_bytes: Cell::new(0),
        })
    }

    fn count_search(&self, bytes: usize) -> Result<()> {
        let unchecked = self.unchecked_bytes.take() + bytes.max(SEARCH_BYTES_MIN);
        if unchecked >= CHECK_BYTES {
            return check();
        }
        self.unchecked_bytes.set(unchecked);
        Ok(())
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool> {
        self.regex.is_match(text).or_else(|_| Ok(self.walk(text, 0)?.is_some()))
    }

    /// Finds the next match that begins at an offset or after it.
    pub(super) fn find(&self, text: &str, start: usize) -> Result<Option<Groups>> {
        self.count_search(text.len() - start)?;
        let Some(tree) = &self.tree else {
            return match self.find_first(text, start) {
                Ok(found) => Ok(found),
                Err(_) if self.rule == Rule::First => report_backtracking(),
                Err(_) => self.walk(text, start),
            };
        };
        let Ok(found) = self.regex.find_from_pos(text, start) else { return self.walk(text, start) };
        found.map(|found| choose_match(tree, text, self.extend(found.range(), text))).transpose()
    }

    /// Finds the match that `regex` prefers. That is faster for a pattern without groups.
    fn find_first(&self, text: &str, start: usize) -> fancy_regex::Result<Option<Groups>> {
        if self.regex.captures_len() == 1 {
            return Ok(self
                .regex
                .find_from_pos(text, start)?
                .map(|whole| vec![Some(self.extend(whole.range(), text))]));
        }
        let found = self.regex.captures_from_pos(text, start)?;
        Ok(found.map(|found| {
            let mut groups: Groups = found.iter().map(|group| Some(group?.range())).collect();
            groups[0] = groups[0].take().map(|whole| self.extend(whole, text));
            groups
        }))
    }

    fn extend(&self, found: Range<usize>, text: &str) -> Range<usize> {
        if self.is_open_ended { found.start..text.len() } else { found }
    }

    /// Searches a text in which `regex` has given up. With look-around, that tries each start anew.
    fn walk(&self, text: &str, start: usize) -> Result<Option<Groups>> {
        check()?;
        let Some(tree) = Tree::parse(&self.translation) else { return report_backtracking() };
        find_by_walking(&tree, text, start)
    }
}

fn build_regex(pattern: &str, bytes_max: u64) -> Result<Regex> {
    match RegexBuilder::new(pattern).delegate_size_limit(bytes_max as usize).build() {
        Ok(regex) => Ok(regex),
        Err(Error::CompileError(error)) if is_too_large(&error) => {
            unsupported(format_args!("a regular expression that compiles to more than {} MiB", bytes_max >> 20))
        }
        Err(_) => reject_pattern(),
    }
}

fn is_too_large(error: &CompileError) -> bool {
    matches!(error, CompileError::InnerError(inner) if inner.size_limit().is_some())
}

/// Translates a pattern for DataFusion's `~`, if that can run it.
pub(crate) fn translate_for_operator(pattern: &str) -> Result<Option<String>> {
    check()?;
    let translation = translate(pattern, Flags::default()).ok().filter(Translation::suits_operator);
    Ok(translation.map(|it| it.pattern).filter(|translated| Regex::new(translated).is_ok()))
}

pub(crate) fn compile(pattern: &str, flags: Flags) -> Result<Regex> {
    check()?;
    build_regex(&translate(pattern, flags)?.pattern, limit_program(pattern))
}

pub(crate) fn test_match(regex: &Regex, text: &str) -> Result<bool> {
    regex.is_match(text).or_else(|_| report_backtracking())
}

pub(crate) fn report_backtracking<T>() -> Result<T> {
    unsupported("a regular expression that takes more than a million steps back in one text")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    fn find(pattern: &str, rule: Rule, text: &str) -> Result<Option<Groups>> {
        Pattern::new(pattern, Flags::default(), rule)?.find(text, 0)
    }

    #[test]
    fn the_rule_and_the_syntax_decide_which_match_counts() {
        for (pattern, rule, end) in
            [("a|ab", Rule::Preferred, 2), ("a|ab", Rule::First, 1), ("(?u:a|ab)", Rule::Preferred, 1)]
        {
            assert_eq!(find(pattern, rule, "abc").unwrap(), Some(vec![Some(0..end)]), "{pattern}");
        }
    }

    #[test]
    fn a_pattern_that_ends_with_the_text_may_need_no_walk() {
        let walks = |pattern| Pattern::new(pattern, Flags::default(), Rule::Preferred).unwrap().tree.is_some();
        assert!(!walks(r"^ftps?:(?://)?(\w+):(\d+)$"));
        assert!(walks(r"^ftps?:(?://)?(\w+):(\d+)") && walks("^a?(?:ab)?(.*)$") && walks("^(a|ab)(.*)$"));
    }

    #[test]
    fn the_steps_for_one_match_are_limited() {
        let find_in_letters = |count: usize| find("^(a.*b|a)*$", Rule::Preferred, &"a".repeat(count));
        assert_eq!(find_in_letters(500).unwrap(), Some(vec![Some(0..500), Some(499..500)]));
        assert!(find_in_letters(5_000).unwrap_err().to_string().contains("steps for one match"));
    }

    #[test]
    fn the_size_of_a_compiled_pattern_is_limited() {
        assert!(compile(r"^\w{1,255}$", Flags::default()).is_ok());
        let error = compile(r"(\w{255}){255}", Flags::default()).unwrap_err();
        assert!(error.to_string().contains("more than 40 MiB"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2_000,
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_pattern_that_ends_with_the_text_has_the_groups_of_the_walk(
            pattern in r"\^?(([ab.]|\(\?:(ab|aa|ba)\))[?*+]?|\((([ab.]|\(\?:ab\)|\(a\))[?*+]?){1,3}\)){1,5}\$",
            is_lazy: bool,
            texts in prop::collection::vec("[ab]{0,7}", 20),
        ) {
            let pattern = if is_lazy { pattern.replace('*', "*?").replace('+', "+?") } else { pattern };
            let compiled = Pattern::new(&pattern, Flags::default(), Rule::Preferred).unwrap();
            for text in texts {
                prop_assert_eq!(compiled.find(&text, 0).unwrap(), compiled.walk(&text, 0).unwrap(), "{}", text);
            }
        }

        #[test]
        fn a_pattern_with_an_open_end_has_the_groups_of_the_whole_pattern(
            pattern in r"\^?([ab.|]|[ab.][?*+]\??|\((\?:)?(a|b\*|a\|ab|\.\+\?)\)\??){0,4}\.\*\$?",
            flags in "[inw]?",
            texts in prop::collection::vec("[ab\n]{0,7}", 20),
        ) {
            let flags = Flags::parse(&flags).unwrap();
            let whole = compile(&pattern, flags).unwrap();
            let [first, preferred] = [Rule::First, Rule::Preferred].map(|rule| Pattern::new(&pattern, flags, rule).unwrap());
            for text in texts {
                let groups = whole.captures(&text).unwrap();
                let groups = groups.map(|groups| groups.iter().map(|group| Some(group?.range())).collect());
                prop_assert_eq!(first.find(&text, 0).unwrap(), groups, "{:?}", text);
                prop_assert_eq!(preferred.find(&text, 0).unwrap(), preferred.walk(&text, 0).unwrap(), "{:?}", text);
            }
        }

        #[test]
        fn every_pattern_that_compiles_matches_at_the_same_start_under_both_rules(
            pattern in r"([aé.|*+?^$(){},12]|\(a\*?\)|\(\?<?[:=!]é\)|\{1,?2?\}){0,7}",
            text in "[aé{1]{0,6}",
        ) {
            let find_start = |groups: Option<Groups>| Some(groups?.swap_remove(0)?.start);
            if let Ok(first) = find(&pattern, Rule::First, &text) {
                let preferred = find(&pattern, Rule::Preferred, &text).unwrap();
                if let Ok(walked) = Pattern::new(&pattern, Flags::default(), Rule::Preferred).unwrap().walk(&text, 0) {
                    prop_assert_eq!(&walked, &preferred);
                }
                prop_assert_eq!(find_start(preferred), find_start(first));
            }
        }
    }
}
