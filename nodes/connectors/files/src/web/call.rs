//! One request to a web API, and its parameters.

use serde_json::Value;
use url::Url;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Call {
    pub url: Url,
    /// A call with a body is a `POST`.
    pub body: Option<Value>,
    /// Parameters go into the body, where a dot in their name leads into an object. Otherwise they go into the URL.
    pub has_body_parameters: bool,
}

impl From<Url> for Call {
    fn from(url: Url) -> Self {
        Self { url, body: None, has_body_parameters: false }
    }
}

impl Call {
    pub(crate) fn has_parameter(&self, name: &str) -> bool {
        match &self.body {
            Some(body) if self.has_body_parameters => !name.split('.').fold(body, |parent, key| &parent[key]).is_null(),
            _ => self.url.query_pairs().any(|(own, _)| own == name),
        }
    }

    /// Sets a parameter, in place of any value that it has.
    pub(crate) fn with_parameter(mut self, name: &str, value: Value) -> Self {
        match &mut self.body {
            Some(body) if self.has_body_parameters => *name.split('.').fold(body, enter_object) = value,
            _ => self.url = set_parameter(self.url, name, &write_text(&value)),
        }
        self
    }
}

fn enter_object<'a>(parent: &'a mut Value, key: &str) -> &'a mut Value {
    if !parent.is_object() {
        *parent = Value::Object(Default::default());
    }
    &mut parent[key]
}

/// Returns a string without its quotes, and any other value as JSON.
pub(crate) fn write_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Sets a query parameter, in place of any value that it has. Other parameters keep their spelling, which a server may
/// have signed.
pub(super) fn set_parameter(mut url: Url, name: &str, value: &str) -> Url {
    let is_other = |pair: &&str| url::form_urlencoded::parse(pair.as_bytes()).any(|(own, _)| own != name);
    let others = url.query().unwrap_or_default().split('&').filter(is_other).collect::<Vec<_>>().join("&");
    url.set_query(Some(&others));
    url.query_pairs_mut().append_pair(name, value);
    url
}

/// Escapes a name so that it stays one segment of a path, or one value of a query. Returns `None` for the names that
/// no spelling of a path keeps.
pub(crate) fn escape_segment(name: &str) -> Option<String> {
    const RESERVED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    (!matches!(name, "" | "." | "..")).then(|| percent_encoding::utf8_percent_encode(name, RESERVED).to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn a_parameter_stays_one_value() {
        let call = Call::from(Url::parse("https://api/x?a=1,2&page%5Bn%5D=1").unwrap());
        let changed = call.clone().with_parameter("page[n]", "2&b=#".into());
        assert_eq!(changed.url.query(), Some("a=1,2&page%5Bn%5D=2%26b%3D%23"));

        let call = Call { body: Some(json!({"query": "q", "variables": null})), has_body_parameters: true, ..call };
        assert!(call.has_parameter("query") && !call.has_parameter("a") && !call.has_parameter("variables.after"));
        let changed = call.with_parameter("variables.after", "\"}".into());
        assert_eq!(changed.body, Some(json!({"query": "q", "variables": {"after": "\"}"}})));
    }

    #[test]
    fn a_name_stays_one_segment() {
        for name in ["a/b", "a#b", "a?b", "x y", "x%20y", "%2e%2e", "...", "a\\b", "ü"] {
            let url = Url::parse(&format!("https://api/t/{}/end", escape_segment(name).unwrap())).unwrap();
            let segments = url.path_segments().unwrap().map(percent_encoding::percent_decode_str);
            assert_eq!(segments.map(|segment| segment.decode_utf8_lossy()).collect::<Vec<_>>(), ["t", name, "end"]);
        }
        assert_eq!(escape_segment(".."), None);
    }
}
