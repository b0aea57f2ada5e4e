//! Snowflake's functions of texts that the engine's cannot express, and
//! its regular expressions in PostgreSQL's notation.

use std::collections::BTreeSet;

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::common::Result;
use greylag_protocol::text::json::quoted;

use super::variants::write_array;
use crate::functions::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Boolean, Integer, Text},
        Scalar, failed, form, scalar, unsupported,
    },
    growth::Growth::Arguments as Times,
};

const TEXT: Gives = Gives::Always(DataType::Utf8);
/// What ends a word for `INITCAP` by default. An apostrophe does not.
const WORD_ENDS: &str = " \t\n\u{b}\u{c}\r!?@\"^#$&~_,.:;+-*%/|\\[](){}<>";
/// Perl's classes, which have only ASCII's characters in Snowflake.
const CLASSES: [(char, &str); 3] = [('d', "0-9"), ('w', "0-9A-Za-z_"), ('s', r" \t\n\f\r")];

pub(super) static INTERNAL: [Scalar; 5] = [
    scalar!(Times(2), "snowflake_substr" =>
        form(&[Text, Integer], TEXT, cut_texts), form(&[Text, Integer, Integer], TEXT, cut_texts)),
    scalar!(Times(4), "snowflake_initcap" => form(&[Text], TEXT, capitalize), form(&[Text, Text], TEXT, capitalize)),
    scalar!(Times(48), "snowflake_split" => form(&[Text, Text], Gives::Jsonb, |args| args.texts(|row| {
        Some(Ok(match (args.text(0, row)?, args.text(1, row)?) {
            (text, "") => write_array([quoted(text)]),
            (text, separator) => write_array(text.split(separator).map(quoted)),
        }))
    }))),
    // Each character of the second argument separates, and no token is empty.
    scalar!(Times(48), "snowflake_tokens" => form(&[Text, Text], Gives::Jsonb, |args| args.texts(|row| {
        let (text, separators) = (args.text(0, row)?, args.text(1, row)?.chars().collect::<BTreeSet<_>>());
        let tokens = text.split(|letter| separators.contains(&letter)).filter(|token| !token.is_empty());
        Some(Ok(write_array(tokens.map(quoted))))
    }))),
    // The pattern, its parameters, and whether it has to match the whole text.
    scalar!(Times(16), "snowflake_pattern" => form(&[Text, Text, Boolean], TEXT, |args| args.texts(|row| {
        Some(convert_pattern(args.text(0, row)?, args.text(1, row)?, args.boolean(2, row)?))
    }))),
];

/// A start of 0 is 1, and a negative one counts from the end.
fn cut_texts(args: &Arguments) -> Result<ArrayRef> {
    args.texts(|row| {
        let (text, start) = (args.text(0, row)?, args.integer(1, row)?);
        let length = args.optional(2, i64::MAX, |arg| args.integer(arg, row))?;
        let skipped = if start < 0 { text.chars().count() as i64 + start } else { (start - 1).max(0) };
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        Some(Ok(text.chars().skip(skipped).take(usize::try_from(length).unwrap_or(0)).collect()))
    })
}

fn capitalize(args: &Arguments) -> Result<ArrayRef> {
    args.texts(|row| {
        let (text, ends) = (args.text(0, row)?, args.optional(1, WORD_ENDS, |arg| args.text(arg, row))?);
        let ends: BTreeSet<char> = ends.chars().collect();
        let (mut out, mut begins_word) = (String::with_capacity(text.len()), true);
        for letter in text.chars() {
            match begins_word {
                _ if ends.contains(&letter) => out.push(letter),
                true => out.extend(letter.to_uppercase()),
                false => out.extend(letter.to_lowercase()),
            }
            begins_word = ends.contains(&letter);
        }
        Some(Ok(out))
    })
}

fn convert_pattern(pattern: &str, parameters: &str, is_whole: bool) -> Result<String> {
    if !parameters.bytes().all(|letter| b"cimes".contains(&letter)) {
        return failed("the parameters of a regular expression are c, i, m, e and s");
    }
    let case = parameters.chars().rfind(|letter| matches!(letter, 'c' | 'i')).unwrap_or('c');
    let mut out = format!("(?{case}{})", if parameters.contains('m') { "w" } else { "" });
    let mut letters = pattern.chars().peekable();
    // PostgreSQL lacks `(?u:`, so the first alternative counts within it, and not the longest.
    out.push_str(if is_whole { r"\A(?:" } else { "(?u:" });
    // Inside brackets: how many characters they have so far.
    let mut bracketed: Option<usize> = None;
    while let Some(letter) = letters.next() {
        let count = bracketed;
        bracketed = count.map(|count| count + 1);
        match (letter, count) {
            ('\\', _) => out.push_str(&convert_escape(letters.next(), count.is_some())?),
            ('[', None) => {
                out.push_str(if letters.next_if_eq(&'^').is_some() { "[^" } else { "[" });
                bracketed = Some(0);
            }
            ('[', Some(_)) if letters.next_if_eq(&':').is_some() => {
                let name: String = letters.by_ref().take_while(|letter| *letter != ']').collect();
                out.push_str(&convert_class(name.trim_end_matches(':')));
            }
            (']', Some(1..)) => {
                out.push(']');
                bracketed = None;
            }
            ('.', None) if !parameters.contains('s') => out.push_str(r"[^\n]"),
            ('(' | '*' | '+' | '?' | '}', None) if letters.peek() == Some(&'?') => {
                return unsupported("a lazy quantifier or `(?` in a regular expression of Snowflake");
            }
            _ => out.push(letter),
        }
    }
    // An empty pattern matches nothing, unless it is anchored.
    out.push_str(if is_whole {
        r")\Z"
    } else if pattern.is_empty() {
        r"\y\Y)"
    } else {
        ")"
    });
    Ok(out)
}

/// POSIX's classes of letters have only ASCII's too.
fn convert_class(name: &str) -> String {
    match name {
        "alpha" => "A-Za-z".into(),
        "alnum" => "0-9A-Za-z".into(),
        "upper" => "A-Z".into(),
        "lower" => "a-z".into(),
        other => format!("[:{other}:]"),
    }
}

fn convert_escape(letter: Option<char>, is_bracketed: bool) -> Result<String> {
    let Some(letter) = letter else { return failed("a regular expression ends with a backslash") };
    let class = CLASSES.iter().find(|(name, _)| *name == letter.to_ascii_lowercase()).map(|(_, class)| *class);
    Ok(match (class, letter) {
        (Some(class), 'a'..='z') => {
            if is_bracketed {
                class.to_owned()
            } else {
                format!("[{class}]")
            }
        }
        (Some(class), _) if !is_bracketed => format!("[^{class}]"),
        (None, 'b') if !is_bracketed => r"\y".into(),
        (None, 'B') if !is_bracketed => r"\Y".into(),
        (Some(_), _) | (None, 'n' | 'r' | 't' | 'f') => format!(r"\{letter}"),
        _ if !letter.is_ascii_alphanumeric() => format!(r"\{letter}"),
        _ => return unsupported("a back reference or this escape in a regular expression of Snowflake"),
    })
}
