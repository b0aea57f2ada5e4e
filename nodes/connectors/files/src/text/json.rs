//! Reads JSON objects as rows: one after the other, on any number of lines, or in one array. Keys are columns; of two
//! equal ones the last counts. Values keep their text, so that no decimal passes through a binary double. `NaN` and
//! `Infinity` are accepted, since Python writes them.

use std::{borrow::Cow, collections::BTreeMap};

use greylag_protocol::{MeshError, Result};

use super::{COLUMNS_MAX, Chunk, Kind, RowSink, Value};

/// Deepest nesting of objects and lists.
const DEPTH_MAX: usize = 128;

const MALFORMED: &str = "is not a complete JSON object";

/// The position after the last whole row. `outer` brackets are opened before the first.
pub(super) fn find_last_end(bytes: &[u8], outer: usize) -> Option<usize> {
    let mut end = None;
    let mut depth = 0_usize;
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => at = find_string_end(bytes, at).unwrap_or(bytes.len()) - 1,
            b'{' | b'[' => depth += 1,
            b'}' if depth == outer + 1 => (depth, end) = (outer, Some(at + 1)),
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
    }
    end
}

/// The position after the closing quote.
fn find_string_end(bytes: &[u8], opening: usize) -> Option<usize> {
    let mut at = opening + 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at + 1);
        }
        at += 2;
    }
}

/// The text of a string with its quotes. `None` if an escape is not valid.
pub(super) fn decode_string(quoted: &[u8]) -> Option<Cow<'_, [u8]>> {
    match quoted.contains(&b'\\') {
        true => serde_json::from_slice::<String>(quoted).ok().map(|text| text.into_bytes().into()),
        false => quoted.get(1..quoted.len().checked_sub(1)?).map(Cow::Borrowed),
    }
}

/// The keys that have been seen, in order.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    pub names: Vec<String>,
    places: BTreeMap<Vec<u8>, usize>,
}

impl Keys {
    /// Adds the key if it is new. Rows mostly have their keys in one order, so it is first looked for at `expected`.
    pub(super) fn find_or_add(&mut self, key: &[u8], expected: usize) -> Parsed<usize> {
        if self.names.get(expected).is_some_and(|name| name.as_bytes() == key) {
            return Ok(expected);
        }
        if let Some(place) = self.places.get(key) {
            return Ok(*place);
        }
        if self.names.len() == COLUMNS_MAX {
            return Err("makes more than 10000 different keys");
        }
        self.names.push(String::from_utf8(key.to_vec()).map_err(|_| "is not UTF-8; see option `encoding`")?);
        Ok(*self.places.entry(key.to_vec()).or_insert(self.names.len() - 1))
    }
}

/// A recursive descent parser.
struct Parser<'a> {
    bytes: &'a [u8],
    at: usize,
}

/// The error completes "line 7".
type Parsed<T> = Result<T, &'static str>;

impl<'a> Parser<'a> {
    fn peek(&mut self) -> Option<u8> {
        self.at = self.bytes.len() - self.bytes[self.at..].trim_ascii_start().len();
        self.bytes.get(self.at).copied()
    }

    fn take(&mut self, mark: u8) -> bool {
        let is_next = self.peek() == Some(mark);
        self.at += usize::from(is_next);
        is_next
    }

    fn require(&mut self, mark: u8) -> Parsed<()> {
        if self.take(mark) { Ok(()) } else { Err(MALFORMED) }
    }

    /// Calls `item` for each item of the list or object that begins here.
    fn read_items(&mut self, [opening, closing]: [u8; 2], mut item: impl FnMut(&mut Self) -> Parsed<()>) -> Parsed<()> {
        self.require(opening)?;
        let mut is_first = true;
        while !self.take(closing) {
            if !std::mem::take(&mut is_first) {
                self.require(b',')?;
            }
            item(self)?;
        }
        Ok(())
    }

    fn read_key(&mut self) -> Parsed<&'a [u8]> {
        let start = self.peek().filter(|byte| *byte == b'"').map(|_| self.at).ok_or(MALFORMED)?;
        self.at = find_string_end(self.bytes, start).ok_or(MALFORMED)?;
        let key = &self.bytes[start..self.at];
        self.require(b':').map(|()| key)
    }

    fn read_value(&mut self, depth: usize) -> Parsed<Value<'a>> {
        let first = self.peek().ok_or(MALFORMED)?;
        let start = self.at;
        let kind = match first {
            b'"' => {
                self.at = find_string_end(self.bytes, start).ok_or(MALFORMED)?;
                Kind::JsonText
            }
            b'{' | b'[' if depth == DEPTH_MAX => return Err("is nested more than 128 levels deep"),
            b'{' => {
                self.read_items(*b"{}", |parser| {
                    parser.read_key().and_then(|_| parser.read_value(depth + 1)).map(drop)
                })?;
                Kind::Json
            }
            b'[' => self.read_items(*b"[]", |parser| parser.read_value(depth + 1).map(drop)).map(|()| Kind::Json)?,
            _ => {
                self.at +=
                    self.bytes[start..].iter().take_while(|b| b.is_ascii_alphanumeric() || b"+-.".contains(b)).count();
                match &self.bytes[start..self.at] {
                    b"null" => return Ok(Value::default()),
                    b"true" | b"false" | b"NaN" | b"Infinity" | b"-Infinity" => Kind::Scalar,
                    number if is_number(number) => Kind::Scalar,
                    _ => return Err(MALFORMED),
                }
            }
        };
        Ok(Value::new(kind, &self.bytes[start..self.at]))
    }

    fn read_row(&mut self, keys: &mut Keys, row: &mut Vec<Value<'a>>) -> Parsed<()> {
        row.clear();
        let mut expected = 0;
        self.read_items(*b"{}", |parser| {
            let place = keys.find_or_add(&decode_string(parser.read_key()?).ok_or(MALFORMED)?, expected)?;
            expected = place + 1;
            row.resize(row.len().max(expected), Value::default());
            row[place] = parser.read_value(1)?;
            Ok(())
        })
    }
}

/// The values of one object, each at the place of its key.
pub(super) fn read_object<'a>(text: &'a str, keys: &mut Keys, row: &mut Vec<Value<'a>>) -> Parsed<()> {
    Parser { bytes: text.as_bytes(), at: 0 }.read_row(keys, row)
}

fn is_number(text: &[u8]) -> bool {
    fn skip_digits(text: &[u8]) -> Option<&[u8]> {
        let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then(|| &text[count..])
    }
    let rest = match text.strip_prefix(b"-").unwrap_or(text) {
        [b'0', rest @ ..] => Some(rest),
        digits => skip_digits(digits),
    };
    let rest = match rest.and_then(|rest| rest.strip_prefix(b".").map_or(Some(rest), skip_digits)) {
        Some([b'e' | b'E', b'+' | b'-', digits @ ..] | [b'e' | b'E', digits @ ..]) => skip_digits(digits),
        rest => rest,
    };
    rest.is_some_and(<[u8]>::is_empty)
}

/// Passes on the rows of a chunk, with each value at the place of its key. Returns whether the sink wants more.
pub(super) fn read_rows(
    name: &str,
    chunk: &Chunk,
    is_array: bool,
    keys: &mut Keys,
    sink: &mut impl RowSink,
) -> Result<bool> {
    let mut parser = Parser { bytes: &chunk.bytes, at: 0 };
    let mut row = Vec::new();
    let mut line = chunk.line;
    let mut counted = 0;
    let mut is_open = is_array;
    let mut needs_comma = is_array && !(chunk.is_first && parser.take(b'['));
    while parser.peek().is_some() {
        let has_comma = needs_comma && is_open && parser.take(b',');
        parser.peek();
        line += memchr::memchr_iter(b'\n', &chunk.bytes[counted..parser.at]).count() as u64;
        counted = parser.at;
        if is_open && !has_comma && parser.take(b']') {
            is_open = false;
            continue;
        }
        let read = if is_open == is_array && has_comma == needs_comma {
            parser.read_row(keys, &mut row)
        } else {
            Err(MALFORMED)
        };
        read.map_err(|what| MeshError::source_refused(format!("`{name}` line {line} {what}")))?;
        needs_comma = is_array;
        if !sink(&row, line)? {
            return Ok(false);
        }
    }
    if is_open && chunk.is_last {
        return Err(MeshError::source_refused(format!("`{name}` ends before its array does")));
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    fn read_all(text: &str) -> Result<Vec<String>> {
        let chunk = Chunk { bytes: text.into(), line: 1, is_first: true, is_last: true };
        let mut rows = Vec::new();
        read_rows("f", &chunk, text.starts_with('['), &mut Keys::default(), &mut |row: &[Value<'_>], line| {
            let values: Vec<_> = row.iter().map(|value| String::from_utf8_lossy(&value.bytes)).collect();
            rows.push(format!("{line}:{}", values.join("|")));
            Ok(true)
        })?;
        Ok(rows)
    }

    #[test]
    fn values_stay_as_they_are_written() {
        let rows =
            read_all("{\"a\" : -1.50E+3,\"b\":{\"x\":[1,\"}\"]}}\n\n{\"b\":NaN,\n\"a\":1,\"a\":null}{}").unwrap();
        assert_eq!(rows, ["1:-1.50E+3|{\"x\":[1,\"}\"]}", "3:|NaN", "4:"]);
        assert_eq!(read_all("[{\"a\":1},\n {\"a\":2}]\n").unwrap(), ["1:1", "2:2"]);
        assert_eq!(read_all("[]").unwrap(), [""; 0]);
    }

    #[test]
    fn what_is_not_objects_is_refused() {
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        let texts = r#"1;[1];"{}";{"a":1;{"a":1,};{"a":007};[{};[{},];[{}{}];[{}]{};[,{}];{},{};{"a":1.}"#;
        for text in texts.split(';').chain([deep.as_str()]) {
            assert!(read_all(text).is_err(), "{text:.20}");
        }
    }

    #[test]
    fn the_same_values_are_accepted_as_by_serde() {
        let pieces = ["{", "}", "[", "]", ",", ":", "\"k\"", "\"\\\"\"", "1", "0", "-", ".", "e", "null", " "];
        let mut random = StdRng::seed_from_u64(26);
        for _ in 0..20_000 {
            let value: String =
                (0..random.random_range(1..6)).map(|_| pieces[random.random_range(0..pieces.len())]).collect();
            let text = format!("[{{\"k\":{value}}}]");
            let is_valid = serde_json::from_str::<Vec<BTreeMap<String, serde::de::IgnoredAny>>>(&text).is_ok();
            assert_eq!(read_all(&text).is_ok(), is_valid, "{text}");
            assert!(!is_valid || find_last_end(text.as_bytes(), 1) == Some(text.len() - 1), "{text}");
        }
    }
}
