//! The path of a table, which may have placeholders: `orders/{order_id=id}/lines`. Each is a column of the table. After
//! an `=` comes the column of the parent table that has its values, if that has another name.
//!
//! INVARIANT: a value stays one segment of the path or one value of the query, so it cannot lead to another resource.

use url::Url;

use crate::web::escape_segment;

#[derive(Debug)]
pub(super) struct PathTemplate {
    /// The whole URL is these texts with a placeholder between each two.
    texts: Vec<String>,
    pub placeholders: Vec<Placeholder>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Placeholder {
    pub column: String,
    pub parent_column: String,
}

impl Placeholder {
    /// Returns `None` for other text in braces, such as the JSON of a query parameter.
    fn parse(text: &str) -> Option<Self> {
        let (column, parent_column) = text.split_once('=').unwrap_or((text, text));
        let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        (is_name(column) && is_name(parent_column))
            .then(|| Self { column: column.to_owned(), parent_column: parent_column.to_owned() })
    }
}

impl PathTemplate {
    /// Returns `None` unless the path makes a URL below the endpoint.
    pub(super) fn parse(endpoint: &Url, path: &str) -> Option<Self> {
        let path = path.trim_start_matches('/');
        if path.starts_with("http://") || path.starts_with("https://") {
            return None;
        }
        let mut pieces = path.split('{');
        let mut text = format!("{}/{}", endpoint.as_str().trim_end_matches('/'), pieces.next()?);
        let mut template = Self { texts: Vec::new(), placeholders: Vec::new() };
        for piece in pieces {
            match piece.split_once('}').and_then(|(inner, rest)| Some((Placeholder::parse(inner)?, rest))) {
                Some((placeholder, rest)) => {
                    template.texts.push(std::mem::replace(&mut text, rest.to_owned()));
                    template.placeholders.push(placeholder);
                }
                None => text += &format!("{{{piece}"),
            }
        }
        template.texts.push(text);
        template.fill(|_| Some("x".to_owned())).map(|_| template)
    }

    /// Returns the URL with the value that `find_value` has for each column. It is `None` if one is missing, empty, `.`
    /// or `..`.
    pub(super) fn fill(&self, find_value: impl Fn(&str) -> Option<String>) -> Option<Url> {
        let mut url = self.texts[0].clone();
        for (placeholder, text) in self.placeholders.iter().zip(&self.texts[1..]) {
            url += &escape_segment(&find_value(&placeholder.column)?)?;
            url += text;
        }
        Url::parse(&url).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_value_cannot_leave_its_place() {
        let endpoint = Url::parse("https://api/v1/").unwrap();
        let path = PathTemplate::parse(&endpoint, r#"/a/{key=id}/b?f={"x":1}&k={key}"#).unwrap();
        assert_eq!(path.placeholders[0], Placeholder { column: "key".into(), parent_column: "id".into() });
        let fill = |value: &str| path.fill(|_| Some(value.to_owned())).map(String::from);
        assert_eq!(fill("../&#").unwrap(), "https://api/v1/a/..%2F%26%23/b?f={%22x%22:1}&k=..%2F%26%23");
        assert_eq!([fill(".."), fill(""), fill(".")], [None, None, None]);
    }
}
