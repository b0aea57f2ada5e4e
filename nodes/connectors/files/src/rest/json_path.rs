//! Selects values of a page by a JSON path (RFC 9535). The library finds their places; their texts are then cut from
//! the page, so that no number passes through a double.

use std::{cell::OnceCell, collections::BTreeMap};

use greylag_protocol::{MeshError, Result};
use serde_json::{Value, value::RawValue};
use serde_json_path::{JsonPath, PathElement};

/// The library's parser recurses, and backtracks in nested filters.
const PATH_BYTES_MAX: usize = 256;
const NESTINGS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Selector {
    path: JsonPath,
    /// The names that it begins with. They tell a page without rows from one of another shape.
    anchor: JsonPath,
    /// The path up to its first step that can select several values. It leads to the list that an API pages through.
    list: JsonPath,
    has_filter: bool,
}

impl Selector {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > PATH_BYTES_MAX
            || text.matches(['(', '?']).count() + 2 * text.matches("..").count() > NESTINGS_MAX
        {
            return Err(format!("it has over {PATH_BYTES_MAX} bytes, or too many filters and descents"));
        }
        let path = JsonPath::parse(text).map_err(|error| error.to_string())?;
        let selects_several = |rest: &str| match rest.strip_prefix('[') {
            Some(inner) => !inner.trim_start().starts_with(['\'', '"']),
            None => rest.starts_with("..") || rest.starts_with(".*"),
        };
        let is_index = |rest: &str| {
            let inner = rest.strip_prefix('[').and_then(|inner| inner.split_once(']'));
            inner.is_some_and(|(index, _)| index.trim().parse::<i64>().is_ok())
        };
        let find_prefix = |ends_before: &dyn Fn(&str) -> bool| {
            let mut ends = text.char_indices().map(|(at, _)| at).filter(|at| ends_before(&text[*at..]));
            ends.find_map(|end| JsonPath::parse(&text[..end]).ok()).unwrap_or_else(|| path.clone())
        };
        let anchor = find_prefix(&selects_several);
        let list = find_prefix(&|rest| selects_several(rest) && !is_index(rest));
        Ok(Self { path, anchor, list, has_filter: text.contains('?') })
    }

    pub(super) fn is_root(&self) -> bool {
        self.path == JsonPath::default()
    }
}

pub(super) struct Document<'a> {
    pub value: Value,
    root: Node<'a>,
}

impl<'a> Document<'a> {
    pub(super) fn parse(body: &'a [u8]) -> Result<Self> {
        let refuse = |error| MeshError::source_refused(format!("it is not JSON: {error}"));
        let value = serde_json::from_slice(body).map_err(refuse)?;
        Ok(Self { value, root: Node::new(serde_json::from_slice(body).map_err(refuse)?) })
    }

    /// The selected values, with the items of lists in their place. `None` if the anchor is missing or null.
    pub(super) fn list_rows(&self, selector: &Selector) -> Option<Vec<&'a str>> {
        selector.anchor.query(&self.value).first().filter(|anchor| !anchor.is_null())?;
        let nodes = self.select_nodes(&selector.path).into_iter();
        let rows = nodes
            .flat_map(|node| if node.text.starts_with('[') { node.list_items() } else { std::slice::from_ref(node) });
        Some(rows.map(|row| row.text).collect())
    }

    /// Returns all items of the list that a selector goes through, also those that it leaves out. The members of an
    /// object count only if it filters them.
    pub(super) fn list_items(&self, selector: &Selector) -> Option<Vec<&'a str>> {
        let list = *self.select_nodes(&selector.list).first()?;
        match list.text.as_bytes().first()? {
            b'[' => Some(list.list_items().iter().map(|item| item.text).collect()),
            b'{' if selector.has_filter => Some(list.list_members().values().map(|member| member.text).collect()),
            _ => None,
        }
    }

    pub(super) fn find_value(&self, selector: &Selector) -> Option<&Value> {
        selector.path.query(&self.value).first()
    }

    /// The first selected value, without quotes. `None` if it is null or empty.
    pub(super) fn find_text(&self, selector: &Selector) -> Option<String> {
        let text =
            Some(self.select_nodes(&selector.path).first()?.text).filter(|text| !matches!(*text, "null" | "\"\""))?;
        Some(serde_json::from_str(text).unwrap_or_else(|_| text.to_owned()))
    }

    fn select_nodes(&self, path: &JsonPath) -> Vec<&Node<'a>> {
        let found = path.query_located(&self.value);
        found.locations().filter_map(|place| place.iter().try_fold(&self.root, Node::find_child)).collect()
    }
}

/// A value's text, which is split when a path leads through it.
struct Node<'a> {
    text: &'a str,
    items: OnceCell<Vec<Self>>,
    members: OnceCell<BTreeMap<String, Self>>,
}

impl<'a> Node<'a> {
    fn new(raw: &'a RawValue) -> Self {
        Self { text: raw.get(), items: OnceCell::new(), members: OnceCell::new() }
    }

    fn list_items(&self) -> &[Self] {
        let split = || serde_json::from_str::<Vec<&RawValue>>(self.text).unwrap_or_default();
        self.items.get_or_init(|| split().into_iter().map(Self::new).collect())
    }

    fn list_members(&self) -> &BTreeMap<String, Self> {
        let split = || serde_json::from_str::<BTreeMap<String, &RawValue>>(self.text).unwrap_or_default().into_iter();
        self.members.get_or_init(|| split().map(|(key, raw)| (key, Self::new(raw))).collect())
    }

    fn find_child(&self, step: &PathElement<'_>) -> Option<&Self> {
        match step {
            PathElement::Index(at) => self.list_items().get(*at),
            PathElement::Name(name) => self.list_members().get(*name),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn rows_keep_their_digits_and_a_missing_list_is_not_an_empty_one() {
        let page = r#" {"a[*]": [{"n": 0.12345678901234567890123}], "edges": [{"node": {}}], "none": [], "nil": null}"#;
        let page = Document::parse(page.as_bytes()).unwrap();
        let exact = r#"{"n": 0.12345678901234567890123}"#;
        for (path, rows) in [
            ("$['a[*]']", Some(vec![exact])),
            ("$['a[*]'][?@.n < 1]", Some(vec![exact])),
            ("$.edges[*].node", Some(vec!["{}"])),
            ("$..node", Some(vec!["{}"])),
            ("$.none", Some(vec![])),
            ("$.none[*].node", Some(vec![])),
            ("$.nil", None),
            ("$.data[*]", None),
        ] {
            assert_eq!(page.list_rows(&Selector::parse(path).unwrap()), rows, "{path}");
        }
    }

    #[test]
    fn the_items_of_a_page_do_not_depend_on_its_rows() {
        let page = Document::parse(br#"{"a": [{"b": [1, 2, 3]}, {"b": []}], "o": {"x": 1, "y": 2}}"#).unwrap();
        for (path, items) in [
            ("$.a", Some(2)),
            ("$.a[*].b", Some(2)),
            ("$.a[?@.c]", Some(2)),
            ("$.a[0].b", Some(3)),
            ("$['a'][-2].b[1:]", Some(3)),
            ("$.o[?@ > 1]", Some(2)),
            ("$..b", None),
        ] {
            assert_eq!(page.list_items(&Selector::parse(path).unwrap()).map(|all| all.len()), items, "{path}");
        }
    }

    #[test]
    fn depths_are_limited() {
        assert!(Document::parse("[".repeat(100_000).as_bytes()).is_err());
        assert!(Selector::parse(&format!("${}{}", "[?@".repeat(40), "]".repeat(40))).is_err());
    }
}
