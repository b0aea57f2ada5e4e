//! Parses JSON without copying: values are slices of the text, so that a number keeps its digits and an object its
//! whitespace. The whole text is validated; invalid JSON is an error.

use std::borrow::Cow;

use datafusion::common::Result;

use crate::functions::call::failed;

/// Deepest nesting that is accepted.
const DEPTH_MAX: usize = 200;

/// One value, with its children as slices of the text.
pub(crate) enum Json<'a> {
    Object(Vec<(Cow<'a, str>, &'a str)>),
    Array(Vec<&'a str>),
    Text(Cow<'a, str>),
    /// A number, `true`, `false` or `null`.
    Plain(&'a str),
}

impl Json<'_> {
    /// The type name that `json_typeof` returns.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Object(_) => "object",
            Self::Array(_) => "array",
            Self::Text(_) => "string",
            Self::Plain("true" | "false") => "boolean",
            Self::Plain("null") => "null",
            Self::Plain(_) => "number",
        }
    }
}

/// Parses a text that holds one value.
pub(crate) fn read(text: &str) -> Result<Json<'_>> {
    let mut scanner = Scanner { text, at: 0, depth: 0 };
    let value = scanner.value(true);
    scanner.blanks();
    match value {
        Some((_, Some(json))) if scanner.at == text.len() => Ok(json),
        _ => failed("a text is not valid JSON"),
    }
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> Scanner<'a> {
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn blanks(&mut self) {
        while matches!(self.byte(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    fn take(&mut self, byte: u8) -> bool {
        let found = self.byte() == Some(byte);
        self.at += usize::from(found);
        found
    }

    /// The value's text, and its children if `parts` is set. `None` if it is invalid.
    fn value(&mut self, parts: bool) -> Option<(&'a str, Option<Json<'a>>)> {
        self.blanks();
        let start = self.at;
        let json = match self.byte()? {
            b'{' | b'[' if self.depth == DEPTH_MAX => return None,
            b'{' => {
                let members = self.list(b'}', |scanner| {
                    let key = scanner.string()?;
                    scanner.blanks();
                    scanner.take(b':').then_some(())?;
                    Some((key, scanner.value(false)?.0))
                })?;
                parts.then_some(Json::Object(members))
            }
            b'[' => {
                let elements = self.list(b']', |scanner| Some(scanner.value(false)?.0))?;
                parts.then_some(Json::Array(elements))
            }
            b'"' => {
                let text = self.string()?;
                parts.then_some(Json::Text(text))
            }
            _ => {
                self.plain()?;
                parts.then_some(Json::Plain(&self.text[start..self.at]))
            }
        };
        Some((&self.text[start..self.at], json))
    }

    fn list<T>(&mut self, end: u8, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        self.at += 1;
        self.depth += 1;
        let mut items = Vec::new();
        self.blanks();
        if !self.take(end) {
            loop {
                self.blanks();
                items.push(item(self)?);
                self.blanks();
                if self.take(end) {
                    break;
                }
                self.take(b',').then_some(())?;
            }
        }
        self.depth -= 1;
        Some(items)
    }

    fn plain(&mut self) -> Option<()> {
        let rest = &self.text[self.at..];
        if let Some(word) = ["true", "false", "null"].into_iter().find(|word| rest.starts_with(word)) {
            self.at += word.len();
            return Some(());
        }
        self.take(b'-');
        if !self.take(b'0') {
            self.digits()?;
        }
        if self.take(b'.') {
            self.digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _signed = self.take(b'+') || self.take(b'-');
            self.digits()?;
        }
        // Rejects `01` and `1x`.
        (!self.byte().is_some_and(|byte| byte.is_ascii_alphanumeric())).then_some(())
    }

    fn digits(&mut self) -> Option<()> {
        let start = self.at;
        while self.byte().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
        }
        (self.at > start).then_some(())
    }

    /// Decodes a quoted string.
    fn string(&mut self) -> Option<Cow<'a, str>> {
        self.take(b'"').then_some(())?;
        let start = self.at;
        let mut unescaped = String::new();
        let mut copied = start;
        loop {
            match self.byte()? {
                b'"' => {
                    let rest = &self.text[copied..self.at];
                    self.at += 1;
                    return Some(if copied == start { Cow::Borrowed(rest) } else { Cow::Owned(unescaped + rest) });
                }
                b'\\' => {
                    unescaped.push_str(&self.text[copied..self.at]);
                    self.at += 1;
                    unescaped.push(self.escaped()?);
                    copied = self.at;
                }
                0..0x20 => return None,
                _ => self.at += 1,
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        let letter = self.byte()?;
        self.at += 1;
        Some(match letter {
            b'"' | b'\\' | b'/' => letter.into(),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.hexadecimal()?;
                // Characters above U+FFFF are written as two escapes.
                let code = if (0xd800..0xdc00).contains(&first) {
                    (self.take(b'\\') && self.take(b'u')).then_some(())?;
                    let second = self.hexadecimal().filter(|code| (0xdc00..0xe000).contains(code))?;
                    0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00)
                } else {
                    first
                };
                char::from_u32(code).filter(|character| *character != '\0')?
            }
            _ => return None,
        })
    }

    fn hexadecimal(&mut self) -> Option<u32> {
        let digits =
            self.text.get(self.at..self.at + 4).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))?;
        self.at += 4;
        u32::from_str_radix(digits, 16).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn valid_json_is_read_and_nothing_else() {
        let valid = [
            ("{}", "object"),
            (" [1, 2.50 , -0.1e+5]\n", "array"),
            (r#"{"a": {"b": [true, null]}, "c": "\u00e9\ud83d\ude00"}"#, "object"),
            ("0", "number"),
            ("\"\"", "string"),
        ];
        for (text, kind) in valid {
            assert_eq!(read(text).unwrap().kind(), kind, "{text}");
        }
        let invalid = [
            "",
            " ",
            "{",
            "[1,]",
            "{a: 1}",
            "{\"a\" 1}",
            "01",
            "1.",
            ".5",
            "+1",
            "truex",
            "[1] 2",
            "'a'",
            "\"\\x\"",
            "\"\\ud83d\"",
            "\"a\nb\"",
            "NaN",
            "1e",
            "[1 2]",
            "{\"a\":}",
            "\"\\u0000\"",
        ];
        for text in invalid {
            assert!(read(text).is_err(), "{text}");
        }
        assert!(read(&"[".repeat(100_000)).is_err());
        let Json::Text(text) = read(r#""a\"\n\u00e9\ud83d\ude00b""#).unwrap() else { unreachable!("it is a string") };
        assert_eq!(text, "a\"\né😀b");
    }
}
