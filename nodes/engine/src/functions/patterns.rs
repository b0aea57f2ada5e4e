//! PostgreSQL's regular expressions, translated for functions that use Rust's: a dot matches any character including
//! newlines, flags have other letters, and in a replacement only `\1` and `\&` are special.

use arrow::{
    array::{Array, StringArray},
    compute::cast,
    datatypes::DataType,
};
use datafusion::{
    common::{Result, ScalarValue},
    functions::string,
    functions_nested::extract::array_element,
    logical_expr::{self, ColumnarValue, Expr, ScalarFunctionArgs, lit},
};

use super::{
    call::{
        Gives,
        Kind::{Integer, Text},
        Scalar, form, unsupported,
    },
    growth::Growth::Constants,
    overrides, text_at,
};

pub(super) static FUNCTIONS: [Scalar; 1] = [Scalar {
    names: &["regexp_extract", "regexp_substr"],
    growth: Constants,
    forms: &[
        form(&[Text, Text], Gives::Always(DataType::Utf8), |_| unsupported("`regexp_extract` here")),
        form(&[Text, Text, Integer], Gives::Always(DataType::Utf8), |_| unsupported("`regexp_extract` here")),
    ],
    instead: Some(|args, _| Ok(extracted(args))),
}];

/// The match, or one group of it. The pattern is wrapped in a group, so that the whole match is group 1 and the others
/// follow.
fn extracted(args: &[Expr]) -> Option<Expr> {
    let plain = |text: Expr| logical_expr::cast(text, DataType::Utf8);
    let (text, pattern) = (args.first()?, args.get(1)?);
    let whole = string::concat().call(vec![lit("("), plain(pattern.clone()), lit(")")]);
    let groups = overrides::regexp_match().call(vec![plain(text.clone()), plain(whole)]);
    let group = args.get(2).cloned().unwrap_or_else(|| lit(0_i64)) + lit(1_i64);
    Some(plain(array_element(groups, group)))
}

/// Translates the pattern in the arguments, and the flags if there are any.
pub(super) fn translated(mut args: ScalarFunctionArgs, pattern: usize, flags: usize) -> Result<ScalarFunctionArgs> {
    match args.args.get_mut(flags) {
        // Inserted after the `^`, because DataFusion optimises patterns that begin with one.
        None => with_texts(args, pattern, |pattern| match pattern.strip_prefix('^') {
            _ if !pattern.contains('.') => pattern.to_owned(),
            Some(rest) => format!("^(?s){rest}"),
            None => format!("(?s){pattern}"),
        }),
        Some(ColumnarValue::Scalar(given)) => {
            if let Some(letters) = given.try_as_str().flatten() {
                *given = ScalarValue::Utf8(Some(translated_flags(letters)?)).cast_to(&given.data_type())?;
            }
            Ok(args)
        }
        Some(ColumnarValue::Array(_)) => unsupported("flags of a regular expression that differ between rows"),
    }
}

fn translated_flags(flags: &str) -> Result<String> {
    let mut translated = String::new();
    let (mut lines, mut any_case) = (false, false);
    for flag in flags.chars() {
        match flag {
            'n' | 'm' => lines = true,
            's' => lines = false,
            'i' => any_case = true,
            'c' => any_case = false,
            'g' | 'x' => translated.push(flag),
            't' => {}
            other => return unsupported(format_args!("the flag `{other}` of a regular expression")),
        }
    }
    translated.push(if lines { 'm' } else { 's' });
    if any_case {
        translated.push('i');
    }
    Ok(translated)
}

/// Changes one text argument.
pub(super) fn with_texts(
    mut args: ScalarFunctionArgs,
    arg: usize,
    change: impl Fn(&str) -> String,
) -> Result<ScalarFunctionArgs> {
    let Some(value) = args.args.get_mut(arg) else { return Ok(args) };
    let changed = match &*value {
        ColumnarValue::Scalar(scalar) => {
            let text = scalar.try_as_str().flatten().map(&change);
            ColumnarValue::Scalar(ScalarValue::Utf8(text).cast_to(&scalar.data_type())?)
        }
        ColumnarValue::Array(array) => {
            let texts = (0..array.len()).map(|row| array.is_valid(row).then(|| text_at(array, row).map(&change))?);
            ColumnarValue::Array(cast(&texts.collect::<StringArray>(), array.data_type())?)
        }
    };
    *value = changed;
    Ok(args)
}

/// Translates a replacement. Group numbers have one digit.
pub(super) fn replacement(text: &str) -> String {
    let mut translated = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match (character, characters.peek().copied()) {
            ('$', _) => translated.push_str("$$"),
            ('\\', Some(group @ '1'..='9')) => {
                translated.push_str(&format!("${{{group}}}"));
                characters.next();
            }
            ('\\', Some('&')) => {
                translated.push_str("${0}");
                characters.next();
            }
            // DataFusion would read the backslash and a digit after it as a group. `${_}`, a group that does not exist,
            // separates them.
            ('\\', next) => {
                translated.push('\\');
                if next == Some('\\') {
                    characters.next();
                }
                translated.push_str("${_}");
            }
            (other, _) => translated.push(other),
        }
    }
    translated
}

/// Translates a template of `date_format`, as MySQL, MariaDB and Trino have it, to chrono's format.
pub(super) fn of_mysql(template: &str) -> Result<String> {
    let mut translated = String::with_capacity(template.len());
    let mut characters = template.chars();
    while let Some(character) = characters.next() {
        if character != '%' {
            translated.push(character);
            continue;
        }
        translated.push_str(match characters.next() {
            Some('a') => "%a",
            Some('b') => "%b",
            Some('c') => "%-m",
            Some('d') => "%d",
            Some('e') => "%-d",
            Some('f') => "%6f",
            Some('H') => "%H",
            Some('h' | 'I') => "%I",
            Some('i') => "%M",
            Some('j') => "%j",
            Some('k') => "%-H",
            Some('l') => "%-I",
            Some('M') => "%B",
            Some('m') => "%m",
            Some('p') => "%p",
            Some('r') => "%I:%M:%S %p",
            Some('s' | 'S') => "%S",
            Some('T') => "%H:%M:%S",
            Some('v') => "%V",
            Some('W') => "%A",
            Some('x') => "%G",
            Some('Y') => "%Y",
            Some('y') => "%y",
            Some('%') => "%%",
            other => return unsupported(format_args!("`%{}` in `date_format`", other.unwrap_or(' '))),
        });
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_mean_what_postgresql_means() {
        let cases = [
            ("x", "x"),
            ("$1", "$$1"),
            (r"\1\2", "${1}${2}"),
            (r"\12", "${1}2"),
            (r"[\&]", "[${0}]"),
            (r"\\1", r"\${_}1"),
            (r"\x", r"\${_}x"),
            (r"\0", r"\${_}0"),
        ];
        for (written, read) in cases {
            assert_eq!(replacement(written), read, "{written}");
        }
    }
}
