//! Reads one level of a JSON value. Its children stay slices of the text, so that a number keeps its digits and an
//! object its whitespace. The whole text is validated.

use std::{borrow::Cow, fmt};

use datafusion::common::Result;
use serde::{Deserialize, Deserializer, de};
use serde_json::value::RawValue;

use crate::functions::call::failed;

/// Deepest nesting that is accepted: documents are walked recursively.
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
    let json = match text.trim_start().bytes().next() {
        _ if is_too_deep(text) => None,
        Some(b'{') => serde_json::from_str(text).ok().map(|Members(members)| Json::Object(members)),
        Some(b'[') => {
            let elements: Option<Vec<&RawValue>> = serde_json::from_str(text).ok();
            elements.map(|elements| Json::Array(elements.into_iter().map(RawValue::get).collect()))
        }
        Some(b'"') => {
            serde_json::from_str(text).ok().map(|Text(text)| text).filter(|text| !text.contains('\0')).map(Json::Text)
        }
        _ => serde_json::from_str::<&RawValue>(text).ok().map(|plain| Json::Plain(plain.get())),
    };
    json.map_or_else(|| failed("a text is not valid JSON"), Ok)
}

fn is_too_deep(text: &str) -> bool {
    if text.len() <= 2 * DEPTH_MAX {
        return false;
    }
    let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
    text.bytes().any(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' if !is_quoted => depth += 1,
            b'}' | b']' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > DEPTH_MAX
    })
}

#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// In their order, and with duplicate keys.
struct Members<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'a> de::Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: de::MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((Text(key), value)) = map.next_entry::<Text<'a>, &'a RawValue>()? {
            self.0.push((key, value.get()));
        }
        Ok(self)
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
