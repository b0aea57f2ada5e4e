//! YAML documents as trees that know the line of each field, so that an error can name line and field. serde reads a
//! tagged enum from a copy without positions, so the parser's own errors cannot.
//!
//! Not here: the file's name, which only the caller knows.

mod typed;

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, MapAccess, SeqAccess, Visitor},
};
use serde_saphyr::{Location, Options, Spanned};

pub use self::typed::Fault;
use self::typed::Step;
use crate::with_suggestion;

/// A document, or a value in it.
#[derive(Debug)]
pub struct Node {
    /// Line and column; of its key if it has one.
    start: (u64, u64),
    value: Value,
}

#[derive(Debug)]
enum Value {
    Null,
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    Float(f64),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

/// As in YAML 1.2, `on` is a string, not a boolean.
fn choose_options() -> Options {
    serde_saphyr::options! { strict_booleans: true }
}

/// The documents that are not empty. An error of syntax shows its line.
pub(crate) fn parse_documents(text: &str) -> Result<Vec<Node>, String> {
    serde_saphyr::from_multiple_with_options(text, choose_options()).map_err(|error| error.to_string())
}

/// Reads a text of one document as the parser does, which takes a number for a text and the other way round. The error
/// names line and field.
pub fn parse_document<T: DeserializeOwned>(text: &str) -> Result<(T, Node), String> {
    let root: Node = serde_saphyr::from_str_with_options(text, choose_options()).map_err(|error| error.to_string())?;
    let error = match serde_saphyr::from_str_with_options(text, choose_options()) {
        Ok(document) => return Ok((document, root)),
        Err(error) => error,
    };
    let error = error.without_snippet();
    let mut path = error.location().map(|at| root.find_path_before(get_position(at))).unwrap_or_default();
    // This error points at the last field that is present.
    if matches!(error, serde_saphyr::Error::SerdeMissingField { .. }) {
        path.pop();
    }
    let message = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
    let message = message.rsplit_once(" at line ").map_or(message.as_str(), |(message, _)| message);
    Err(format!("{}: {}", root.describe_place(&path), with_suggestion(message)))
}

/// Texts of several lines become blocks.
pub fn write_document(value: &impl serde::Serialize) -> Result<String, String> {
    let (mut text, options) = (String::new(), serde_saphyr::ser_options! { prefer_block_scalars: true });
    serde_saphyr::to_fmt_writer_with_options(&mut text, value, options).map_err(|error| error.to_string())?;
    Ok(text)
}

fn get_position(location: Location) -> (u64, u64) {
    (location.line(), location.column())
}

impl Node {
    /// Line and field that a message is about: the first key, or else value, that it has in backticks. Otherwise the
    /// document's first line.
    pub fn locate_message(&self, message: &str) -> String {
        self.describe_place(&self.find_named(message))
    }

    /// The same within one entry, by key or index, of a top-level field.
    pub fn locate_message_in(&self, field: &str, entry: &str, message: &str) -> String {
        let entries = self.find_child(&Step::Key(field.to_owned())).map(Self::list_children).unwrap_or_default();
        let is_entry = |step: &Step| match step {
            Step::Key(key) => key == entry,
            Step::Index(index) => entry.parse() == Ok(*index),
        };
        let mut path = vec![Step::Key(field.to_owned())];
        if let Some((step, node)) = entries.into_iter().find(|(step, _)| is_entry(step)) {
            path.push(step);
            path.extend(node.find_named(message));
        }
        self.describe_place(&path)
    }

    pub(crate) fn describe_fault(&self, fault: &Fault) -> String {
        format!("{}: {}", self.describe_place(&fault.path), with_suggestion(&fault.message))
    }

    /// ``line 7, field `on[0].tables` ``. A field that is absent has the line of its parent.
    fn describe_place(&self, path: &[Step]) -> String {
        let (mut node, mut field) = (self, String::new());
        for step in path {
            node = node.find_child(step).unwrap_or(node);
            match step {
                Step::Key(key) if field.is_empty() => field.push_str(key),
                Step::Key(key) => field.push_str(&format!(".{key}")),
                Step::Index(index) => field.push_str(&format!("[{index}]")),
            }
        }
        let line = node.start.0.max(1);
        if path.is_empty() { format!("line {line}") } else { format!("line {line}, field `{field}`") }
    }

    fn list_children(&self) -> Vec<(Step, &Self)> {
        match &self.value {
            Value::List(items) => items.iter().enumerate().map(|(index, item)| (Step::Index(index), item)).collect(),
            Value::Map(fields) => fields.iter().map(|(key, field)| (Step::Key(key.clone()), field)).collect(),
            _ => Vec::new(),
        }
    }

    fn find_child(&self, step: &Step) -> Option<&Self> {
        self.list_children().into_iter().find(|(own, _)| own == step).map(|(_, child)| child)
    }

    /// The innermost value that begins at or before a position.
    fn find_path_before(&self, position: (u64, u64)) -> Vec<Step> {
        let before = self.list_children().into_iter().filter(|(_, child)| child.start <= position);
        let last = before.max_by_key(|(_, child)| child.start);
        last.map(|(step, child)| [vec![step], child.find_path_before(position)].concat()).unwrap_or_default()
    }

    fn find_named(&self, message: &str) -> Vec<Step> {
        let words = || message.split('`').skip(1).step_by(2);
        let by_key = |word: &str| self.find_path(&|step, _| matches!(step, Step::Key(key) if key == word));
        let by_value = |word: &str| self.find_path(&|_, node| matches!(&node.value, Value::Text(text) if text == word));
        words().find_map(by_key).or_else(|| words().find_map(by_value)).unwrap_or_default()
    }

    fn find_path(&self, is_sought: &dyn Fn(&Step, &Self) -> bool) -> Option<Vec<Step>> {
        self.list_children().into_iter().find_map(|(step, child)| {
            let rest = if is_sought(&step, child) { Vec::new() } else { child.find_path(is_sought)? };
            Some([vec![step], rest].concat())
        })
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Spanned { value, referenced, .. } = Spanned::<Value>::deserialize(deserializer)?;
        Ok(Self { start: get_position(referenced), value })
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Signed(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Unsigned(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Vec::new();
        while let Some((key, field)) = map.next_entry::<Spanned<Key>, Node>()? {
            // A key is a name, even if YAML would read it as no value.
            let name = key.value.unwrap_or_else(|| "null".to_owned());
            fields.push((name, Node { start: get_position(key.referenced), ..field }));
        }
        Ok(Value::Map(fields))
    }
}

/// A key as it is written, also if it looks like a number. `None` for `null`.
type Key = Option<String>;
