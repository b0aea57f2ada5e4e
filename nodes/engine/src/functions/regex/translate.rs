//! Translates PostgreSQL's regular expressions to the syntax of Rust's `regex` and `fancy-regex`.

use std::{fmt::Write, iter::Peekable, str::Chars};

use datafusion::common::Result;

use crate::functions::call::{failed, unsupported};

/// This is what `.` means unless a flag says otherwise.
const ANY_LETTER: &str = "(?s:.)";

type Letters<'a> = Peekable<Chars<'a>>;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Flags {
    ignores_case: bool,
    /// `.` and `[^x]` match no newline.
    stays_in_line: bool,
    /// `^` and `$` match at newlines.
    anchors_lines: bool,
    /// Blanks and comments do not count.
    is_expanded: bool,
    is_literal: bool,
}

impl Flags {
    pub(crate) fn parse(letters: &str) -> Result<Self> {
        Self::default().add(letters)
    }

    fn add(mut self, letters: &str) -> Result<Self> {
        for letter in letters.chars() {
            match letter {
                // The function finds all matches.
                'g' => {}
                'i' | 'c' => self.ignores_case = letter == 'i',
                'n' | 'm' | 's' | 'p' | 'w' => {
                    self.stays_in_line = matches!(letter, 'n' | 'm' | 'p');
                    self.anchors_lines = matches!(letter, 'n' | 'm' | 'w');
                }
                'x' | 't' => self.is_expanded = letter == 'x',
                'q' => self.is_literal = true,
                other => return unsupported(format_args!("the flag `{other}` of a regular expression")),
            }
        }
        Ok(self)
    }
}

#[derive(Default)]
pub(super) struct Translation {
    pub(super) pattern: String,
    /// Whether it has back references or look-around, which only `fancy-regex` has.
    backtracks: bool,
    /// Whether its options say that case counts, whatever the operator says.
    forces_case: bool,
    /// The number of groups that have been opened.
    groups: usize,
    /// The offsets in `pattern` at which its tokens begin. Its flags stand before the first.
    token_starts: Vec<usize>,
}

pub(super) fn translate(pattern: &str, mut flags: Flags) -> Result<Translation> {
    let mut out = Translation::default();
    let mut rest = pattern;
    if !flags.is_literal {
        if let Some(literal) = rest.strip_prefix("***=") {
            (rest, flags.is_literal) = (literal, true);
        } else if let Some((options, after)) = rest.strip_prefix("(?").and_then(|rest| rest.split_once(')'))
            && !options.is_empty()
            && options.bytes().all(|letter| letter.is_ascii_lowercase())
        {
            (rest, flags) = (after, flags.add(options)?);
            out.forces_case = options.contains('c');
        }
    }
    out.pattern.extend(
        [(flags.ignores_case, "(?i)"), (flags.anchors_lines, "(?m)")]
            .map(|(is_set, flag)| if is_set { flag } else { "" }),
    );
    let mut letters = rest.chars().peekable();
    while let Some(letter) = letters.next() {
        out.token_starts.push(out.pattern.len());
        match letter {
            _ if flags.is_literal => push_literal(&mut out.pattern, letter),
            '#' if flags.is_expanded => drop(letters.find(|letter| *letter == '\n')),
            blank if flags.is_expanded && blank.is_whitespace() => {}
            '\\' => out.push_escape(&mut letters)?,
            '[' => out.push_class(&mut letters, flags)?,
            '.' if !flags.stays_in_line => out.pattern.push_str(ANY_LETTER),
            '{' if !begins_bound(letters.clone(), flags) => out.pattern.push_str(r"\{"),
            '(' if letters.next_if_eq(&'?').is_some() => {
                if letters.next_if_eq(&'#').is_some() {
                    letters.find(|letter| *letter == ')');
                    continue;
                }
                out.backtracks |= matches!(letters.peek(), Some('=' | '!' | '<' | '>'));
                out.pattern.push_str("(?");
            }
            other => {
                out.groups += usize::from(other == '(');
                out.pattern.push(other);
            }
        }
    }
    Ok(out)
}

fn begins_bound(mut letters: Letters<'_>, flags: Flags) -> bool {
    let first = letters.find(|letter| !flags.is_expanded || !letter.is_whitespace());
    first.is_some_and(|letter| letter.is_ascii_digit())
}

/// Reads the rest of an octal code, which has up to three digits and fits into a byte.
fn read_octal(first: char, letters: &mut Letters<'_>) -> Option<u32> {
    let more = if first < '4' { 2 } else { 1 };
    let mut rest = std::iter::from_fn(|| letters.next_if(|digit| digit.is_digit(8))).take(more);
    rest.try_fold(first.to_digit(8)?, |code, digit| Some(8 * code + digit.to_digit(8)?))
}

pub(super) fn reject_pattern<T>() -> Result<T> {
    failed("a regular expression is not valid")
}

fn push_literal(pattern: &mut String, letter: char) {
    if r"\.+*?()|[]{}^$#&-~".contains(letter) {
        pattern.push('\\');
    }
    pattern.push(letter);
}

impl Translation {
    /// Whether DataFusion's `~` gives it the right meaning. That turns simple patterns into `LIKE` without escaping their
    /// backslashes, and `.*` into a test that is false for NULL.
    pub(super) fn suits_operator(&self) -> bool {
        let is_misread = self.pattern.contains(r"\\") || self.pattern == ".*";
        !self.backtracks && !self.forces_case && !is_misread
    }

    /// Returns the pattern without a `.*` or `.*$` at its end, which takes the rest of any text. Finding the groups of a
    /// match takes a step for each of its letters, so it pays to leave those out.
    pub(super) fn strip_open_end(&self) -> Option<String> {
        let tokens = self.list_tokens();
        let ([head @ .., ANY_LETTER, "*"] | [head @ .., ANY_LETTER, "*", "$" | r"\z"]) = &tokens[..] else {
            return None;
        };
        let mut depth = 0_usize;
        for pair in tokens.windows(2) {
            match pair {
                ["(", _] | ["(?", ":"] => depth += 1,
                [")", _] => depth = depth.checked_sub(1)?,
                // Flags and look-around could change what the end means.
                ["(?", _] => return None,
                ["|", _] if depth == 0 => return None,
                _ => {}
            }
        }
        (!self.backtracks).then(|| head.concat())
    }

    /// Lists the flags, which may be empty, and then each class, escape, `(?` and other character.
    pub(super) fn list_tokens(&self) -> Vec<&str> {
        let mut borders = self.token_starts.clone();
        borders.push(self.pattern.len());
        // Blanks and comments leave no token.
        borders.dedup();
        borders.insert(0, 0);
        borders.windows(2).map(|pair| &self.pattern[pair[0]..pair[1]]).collect()
    }

    fn push_escape(&mut self, letters: &mut Letters<'_>) -> Result<()> {
        let boundary = match letters.peek() {
            Some('m') => r"\<",
            Some('M') => r"\>",
            Some('y') => r"\b",
            Some('Y') => r"\B",
            Some('A') => r"\A",
            Some('Z' | 'z') => r"\z",
            Some('1'..='9') => return self.push_number(letters),
            _ => return self.push_characters(letters),
        };
        self.pattern.push_str(boundary);
        letters.next();
        Ok(())
    }

    /// Several digits refer to a group only if there are so many groups. Otherwise they are an octal code.
    fn push_number(&mut self, letters: &mut Letters<'_>) -> Result<()> {
        let digits: String = letters.clone().take_while(char::is_ascii_digit).collect();
        if digits.len() > 1 && !digits.parse().is_ok_and(|group: usize| group <= self.groups) {
            return self.push_characters(letters);
        }
        self.backtracks = true;
        let _ = write!(self.pattern, r"(?:\{digits})");
        letters.nth(digits.len() - 1);
        Ok(())
    }

    /// The escapes that may also stand in brackets.
    fn push_characters(&mut self, letters: &mut Letters<'_>) -> Result<()> {
        let Some(letter) = letters.next() else { return reject_pattern() };
        let has_next_digit = letters.peek().is_some_and(char::is_ascii_digit);
        let mut read_code = |radix: u32, most: usize| {
            let digits: String =
                std::iter::from_fn(|| letters.next_if(|digit| digit.is_digit(radix))).take(most).collect();
            u32::from_str_radix(&digits, radix).ok()
        };
        let code = match letter {
            'a' => Some(7),
            'b' => Some(8),
            'B' => Some(0x5c),
            'e' => Some(0x1b),
            '0'..='7' if letter == '0' || has_next_digit => read_octal(letter, letters),
            'u' => read_code(16, 4),
            'U' | 'x' => read_code(16, 8),
            'c' => letters.next().map(|control| u32::from(control) & 0x1f),
            // PostgreSQL lacks `\p{..}`, the properties of Unicode.
            'p' | 'P' => {
                let name: String = letters.by_ref().take_while(|letter| *letter != '}').collect();
                let _ = write!(self.pattern, r"\{letter}{name}}}");
                return Ok(());
            }
            // Rust's class also has the digits of other scripts, which no cast to a number reads.
            'd' | 'D' => {
                self.pattern.push_str(if letter == 'd' { "[0-9]" } else { "[^0-9]" });
                return Ok(());
            }
            's' | 'S' | 'w' | 'W' | 'f' | 'n' | 'r' | 't' | 'v' => {
                self.pattern.extend(['\\', letter]);
                return Ok(());
            }
            other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
        };
        code.and_then(char::from_u32).map_or_else(reject_pattern, |letter| {
            push_literal(&mut self.pattern, letter);
            Ok(())
        })
    }

    fn push_class(&mut self, letters: &mut Letters<'_>, flags: Flags) -> Result<()> {
        let ahead: String = letters.clone().take(6).collect();
        if let Some(edge @ ("<" | ">")) = ahead.strip_prefix("[:").and_then(|rest| rest.strip_suffix(":]]")) {
            self.pattern.extend(["\\", edge]);
            letters.nth(5);
            return Ok(());
        }
        let is_negated = letters.next_if_eq(&'^').is_some();
        self.pattern.push_str(if is_negated { "[^" } else { "[" });
        let mut is_first = true;
        loop {
            match letters.next() {
                None => return reject_pattern(),
                Some(']') if !is_first => break,
                Some('\\') => self.push_characters(letters)?,
                Some('[') if matches!(letters.peek(), Some('.' | '=')) => {
                    return unsupported("a collating element in a regular expression");
                }
                Some('[') if letters.next_if_eq(&':').is_some() => {
                    let name: String = letters.by_ref().take_while(|letter| *letter != ']').collect();
                    self.pattern.push_str(name.strip_suffix(':').and_then(find_class).map_or_else(reject_pattern, Ok)?);
                }
                Some('-') if !is_first && letters.peek() != Some(&']') => self.pattern.push('-'),
                Some(other) => push_literal(&mut self.pattern, other),
            }
            is_first = false;
        }
        self.pattern.push_str(if is_negated && flags.stays_in_line { r"\n]" } else { "]" });
        Ok(())
    }
}

/// Letters are those of all alphabets, as in a database with a locale other than `C`.
fn find_class(name: &str) -> Option<&'static str> {
    Some(match name {
        "alpha" => r"\p{Alphabetic}",
        "alnum" => r"\p{Alphabetic}0-9",
        "upper" => r"\p{Uppercase}",
        "lower" => r"\p{Lowercase}",
        "word" => r"\w",
        "space" => r"\s",
        "digit" => "0-9",
        "xdigit" => "0-9A-Fa-f",
        "blank" => r" \t",
        "ascii" => r"\x00-\x7f",
        "cntrl" => r"\p{Cc}",
        "punct" => r"!-/:-@\[-`\{-\~",
        "print" => r"\P{Cc}",
        "graph" => r"\p{L}\p{M}\p{N}\p{P}\p{S}",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fancy_regex::Regex;
    use proptest::prelude::*;

    use super::*;

    fn is_match(pattern: &str, flags: &str, text: &str) -> bool {
        let translation = translate(pattern, Flags::parse(flags).unwrap()).unwrap();
        Regex::new(&translation.pattern).unwrap().is_match(text).unwrap()
    }

    #[test]
    fn patterns_mean_what_they_mean_in_postgresql() {
        for (pattern, flags, matching, other) in [
            (r"\mcat\M", "", "a cat", "cats"),
            (r"[[:<:]]a\yb?", "", "b a", "ba"),
            ("a.b", "", "a\nb", "ab"),
            ("^a[^x]b$", "n", "c\na-b", "a\nb"),
            (r"(?i)(l)\1{x", "", "LL{x", "l{x"),
            ("^[]a[&&-]+$", "", "]&[-", "b"),
            (r"a\b", "", "a\u{8}", "a b"),
            ("a b # c", "x", "ab", "a b"),
            ("***=a.", "", "a.", "ab"),
            (r"\u00e9(?!x)", "", "é", "éx"),
        ] {
            assert!(is_match(pattern, flags, matching) && !is_match(pattern, flags, other), "{pattern}");
        }
        for wrong in [r"\", r"\q", "[a", "[[:x:]]"] {
            assert!(translate(wrong, Flags::default()).is_err(), "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_literal_pattern_matches_its_own_text(text in r"[\\\[\](){}?*+.^$|:<>#&~ aé1-]{0,12}") {
            prop_assert!(is_match(&text, "q", &text));
            let _ = translate(&text, Flags::default());
        }
    }
}
