//! Lists as PostgreSQL writes them: `{a,"b c",NULL}`.

use crate::{ErrorCode, MeshError, Result};

fn invalid(why: &str) -> MeshError {
    MeshError::new(ErrorCode::Execution, format!("a text is not an array: {why}"))
}

/// Whether a character is white space in the text of an array or a row. Unlike Rust, PostgreSQL counts the vertical tab.
pub fn is_blank(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

/// The elements of a list; `None` for NULL. GL1008 for a text that is not a list, and for lists of lists.
pub fn elements(text: &str) -> Result<Vec<Option<String>>> {
    let inside = text.trim().strip_prefix('{').and_then(|text| text.strip_suffix('}'));
    let inside = inside.ok_or_else(|| invalid("it must begin with `{` and end with `}`"))?;
    let (mut elements, mut element) = (Vec::new(), Element::default());
    let mut characters = inside.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => element.add(characters.next().ok_or_else(|| invalid("it ends with a backslash"))?),
            '"' if !element.open && (element.quoted || !element.text.is_empty()) => {
                return Err(invalid("quotes must enclose a whole element"));
            }
            '"' => (element.quoted, element.open) = (true, !element.open),
            ',' if !element.open => elements.push(std::mem::take(&mut element).read()?),
            '{' | '}' if !element.open => return Err(invalid("arrays of arrays are not supported")),
            // Blanks around an element do not count.
            blank if is_blank(blank) && !element.open => element.blanks.push(blank),
            _ if element.quoted && !element.open => return Err(invalid("quotes must enclose a whole element")),
            other => element.add(other),
        }
    }
    if element.open {
        return Err(invalid("a quote is not closed"));
    }
    if !elements.is_empty() || element.quoted || !element.text.is_empty() {
        elements.push(element.read()?);
    }
    Ok(elements)
}

#[derive(Default)]
struct Element {
    text: String,
    /// Blanks that belong to the text if more of it follows.
    blanks: String,
    quoted: bool,
    /// Inside quotes.
    open: bool,
}

impl Element {
    fn add(&mut self, character: char) {
        let blanks = std::mem::take(&mut self.blanks);
        if !self.text.is_empty() {
            self.text.push_str(&blanks);
        }
        self.text.push(character);
    }

    fn read(self) -> Result<Option<String>> {
        match self.quoted {
            false if self.text.is_empty() => Err(invalid("an element is empty")),
            false if self.text.eq_ignore_ascii_case("null") => Ok(None),
            _ => Ok(Some(self.text)),
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_postgresql_does() {
        let some = |texts: &[&str]| texts.iter().map(|text| Some((*text).to_owned())).collect::<Vec<_>>();
        assert_eq!(elements("{}").unwrap(), []);
        assert_eq!(elements(" { a b , \"c, \\\"d\" ,\"\"} ").unwrap(), some(&["a b", "c, \"d", ""]));
        assert_eq!(elements("{null,\"NULL\"}").unwrap(), [None, Some("NULL".to_owned())]);
        for wrong in ["", "a", "{a", "{a,}", "{,a}", "{\"a}", "{{a}}", "{\"k\":1}", "{a\"b\"}", "{a\\}"] {
            assert!(elements(wrong).is_err(), "{wrong}");
        }
    }
}
