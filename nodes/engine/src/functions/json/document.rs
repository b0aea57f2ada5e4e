//! A `jsonb` value as a tree: its keys are sorted and distinct, and its numbers have no exponent.

use std::{collections::BTreeMap, fmt};

use datafusion::common::Result;
use greylag_protocol::text::json::quoted;

use super::{
    read::{Json, read},
    write::plain_number,
};
use crate::functions::number_key::make_number_key;

#[derive(Debug, Clone)]
pub(super) enum Document {
    Null,
    Boolean(bool),
    Number(String),
    Text(String),
    Array(Vec<Document>),
    Object(BTreeMap<Key, Document>),
}

/// Short keys come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(usize, String);

impl Key {
    pub(super) fn new(name: &str) -> Self {
        Self(name.len(), name.to_owned())
    }
}

impl Document {
    pub(super) fn parse(text: &str) -> Result<Self> {
        Ok(match read(text)? {
            Json::Object(members) => {
                let members = members.into_iter().map(|(key, value)| Ok((Key::new(&key), Self::parse(value)?)));
                Self::Object(members.collect::<Result<_>>()?)
            }
            Json::Array(elements) => Self::Array(elements.into_iter().map(Self::parse).collect::<Result<_>>()?),
            Json::Text(text) => Self::Text(text.into_owned()),
            Json::Plain("null") => Self::Null,
            Json::Plain(word @ ("true" | "false")) => Self::Boolean(word == "true"),
            Json::Plain(number) => Self::Number(plain_number(number)?),
        })
    }

    pub(super) fn is_scalar(&self) -> bool {
        !matches!(self, Self::Array(_) | Self::Object(_))
    }

    pub(super) fn name_type(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// `None` unless both are scalars of one type.
    pub(super) fn compare_scalar(&self, other: &Self) -> Option<std::cmp::Ordering> {
        match (self, other) {
            (Self::Null, Self::Null) => Some(std::cmp::Ordering::Equal),
            (Self::Boolean(one), Self::Boolean(other)) => Some(one.cmp(other)),
            (Self::Number(one), Self::Number(other)) => Some(make_number_key(one)?.cmp(&make_number_key(other)?)),
            (Self::Text(one), Self::Text(other)) => Some(one.cmp(other)),
            _ => None,
        }
    }

    /// With `indent`, each child is on a line of its own.
    fn write(&self, f: &mut fmt::Formatter<'_>, indent: Option<usize>) -> fmt::Result {
        let (brackets, children): (_, Vec<(Option<&Key>, &Self)>) = match self {
            Self::Null => return f.write_str("null"),
            Self::Boolean(truth) => return write!(f, "{truth}"),
            Self::Number(digits) => return f.write_str(digits),
            Self::Text(text) => return f.write_str(&quoted(text)),
            Self::Array(elements) => (['[', ']'], elements.iter().map(|element| (None, element)).collect()),
            Self::Object(members) => (['{', '}'], members.iter().map(|(key, value)| (Some(key), value)).collect()),
        };
        write!(f, "{}", brackets[0])?;
        for (at, (key, child)) in children.into_iter().enumerate() {
            let comma = if at > 0 { "," } else { "" };
            match indent {
                Some(indent) => write!(f, "{comma}\n{:1$}", "", indent + 4)?,
                None => write!(f, "{comma}{:1$}", "", comma.len())?,
            }
            key.iter().try_for_each(|Key(_, name)| write!(f, "{}: ", quoted(name)))?;
            child.write(f, indent.map(|indent| indent + 4))?;
        }
        indent.iter().try_for_each(|indent| write!(f, "\n{:1$}", "", indent))?;
        write!(f, "{}", brackets[1])
    }
}

/// `{:#}` writes as `jsonb_pretty` does.
impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, f.alternate().then_some(0))
    }
}
