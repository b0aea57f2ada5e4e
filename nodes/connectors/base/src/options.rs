//! Typed access to a source's options. Every connector lists the keys it knows; any other key is refused, and the error
//! suggests the nearest known one.
//!
//! INVARIANT: no message created here contains an option's value, since a mistyped key may hold a credential.

use std::{fmt::Display, ops::RangeInclusive, str::FromStr};

use greylag_config::nearest;
use greylag_ports::edge::Options;
use greylag_protocol::{
    MeshError, Result, SourceName,
    duration::{DURATION_FORM, parse_duration},
    state::{CACHE_TTL, JOIN_KEYS, SourceSpec},
    suggestion::suggest_names,
};
use reqwest::header::{AUTHORIZATION, COOKIE, HOST, HeaderMap, HeaderName};

/// Options of one source, checked against the keys its kind knows.
#[derive(Debug)]
pub struct OptionReader<'a> {
    source: &'a SourceName,
    options: &'a Options,
}

impl<'a> OptionReader<'a> {
    /// GL6002 for a key that is not among `known`.
    pub fn new(spec: &'a SourceSpec, options: &'a Options, known: &[&str]) -> Result<Self> {
        for key in options.keys() {
            if !known.contains(&key.as_str()) && key != JOIN_KEYS && key != CACHE_TTL {
                let message =
                    format!("option `{key}` is not known to kind `{}`{}", spec.kind, did_you_mean(key, known));
                return Err(MeshError::invalid_resource(message).of_source(spec.name.clone()));
            }
        }
        let reader = Self { source: &spec.name, options };
        reader.flag(JOIN_KEYS, true)?;
        if reader.text(CACHE_TTL).is_some_and(|text| parse_duration(text).is_none()) {
            return Err(reader.invalid(format!("option `{CACHE_TTL}` must be {DURATION_FORM}")));
        }
        Ok(reader)
    }

    /// The value as text; an empty value counts as absent.
    pub fn text(&self, key: &str) -> Option<&'a str> {
        self.options.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The value as given, empty or not.
    pub fn raw(&self, key: &str) -> Option<&'a str> {
        self.options.get(key).map(String::as_str)
    }

    pub fn required(&self, key: &str) -> Result<&'a str> {
        self.text(key).ok_or_else(|| self.invalid(format!("option `{key}` is missing")))
    }

    pub fn number<T>(&self, key: &str, default: T, range: RangeInclusive<T>) -> Result<T>
    where
        T: FromStr + PartialOrd + Display,
    {
        let Some(text) = self.text(key) else { return Ok(default) };
        match text.parse::<T>() {
            Ok(value) if range.contains(&value) => Ok(value),
            _ => Err(self.invalid(format!(
                "option `{key}` must be a whole number between {} and {}",
                range.start(),
                range.end()
            ))),
        }
    }

    pub fn flag(&self, key: &str, default: bool) -> Result<bool> {
        match self.text(key) {
            None => Ok(default),
            Some("true" | "yes" | "on" | "1") => Ok(true),
            Some("false" | "no" | "off" | "0") => Ok(false),
            Some(_) => Err(self.invalid(format!("option `{key}` must be `true` or `false`"))),
        }
    }

    /// The value if it is one of `choices`; the first choice if it is absent.
    pub fn choice(&self, key: &str, choices: &[&'static str]) -> Result<&'static str> {
        let found = match self.text(key) {
            None => choices.first().copied(),
            Some(text) => choices.iter().copied().find(|choice| *choice == text),
        };
        found.ok_or_else(|| self.invalid(format!("option `{key}` must be one of `{}`", choices.join("`, `"))))
    }

    /// The option `headers`, with one on each line.
    pub fn headers(&self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for line in self.text("headers").unwrap_or_default().lines().filter(|line| !line.trim().is_empty()) {
            let parse =
                |(name, value): (&str, &str)| name.trim().parse::<HeaderName>().ok().zip(value.trim().parse().ok());
            let malformed = || self.invalid("each line of option `headers` must be `Name: value`");
            let (name, value) = line.split_once(':').and_then(parse).ok_or_else(malformed)?;
            if [AUTHORIZATION, COOKIE, HOST].contains(&name) {
                return Err(self.invalid(format!("option `headers` cannot set `{name}`; credentials go into `token`")));
            }
            headers.insert(name, value);
        }
        Ok(headers)
    }

    /// GL6002 about this source.
    pub fn invalid(&self, message: impl Into<String>) -> MeshError {
        MeshError::invalid_resource(message).of_source(self.source.clone())
    }
}

/// `; did you mean ...?` with the nearest of `known`, or the whole list if none is near.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    match nearest(word, known.iter().copied()) {
        Some(near) => suggest_names(&[near]),
        None => format!("; known are `{}`", known.join("`, `")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::ErrorCode;

    use super::*;

    fn spec(options: &[(&str, &str)]) -> SourceSpec {
        SourceSpec {
            name: SourceName::new("shop").unwrap(),
            kind: "sqlite".into(),
            options: options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            labels: Default::default(),
            replicas: 1,
        }
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest_one_and_without_its_value() {
        let spec = spec(&[("paht", "hunter2")]);
        let error = OptionReader::new(&spec, &spec.options, &["path", "types"]).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidResource);
        assert_eq!(error.message, "option `paht` is not known to kind `sqlite`; did you mean `path`?");
        assert_eq!(error.source.unwrap().as_str(), "shop");
    }

    #[test]
    fn a_key_like_no_other_is_answered_with_what_there_is() {
        assert_eq!(did_you_mean("connection_string", &["path", "types"]), "; known are `path`, `types`");
        assert_eq!(did_you_mean("pat", &["path", "types"]), "; did you mean `path`?");
    }

    #[test]
    fn values_are_read_by_type_and_refused_by_name() {
        let spec = spec(&[("a", "7"), ("b", "yes"), ("c", "auto"), ("d", "900"), ("e", "")]);
        let reader = OptionReader::new(&spec, &spec.options, &["a", "b", "c", "d", "e"]).unwrap();
        assert_eq!(reader.number("a", 1u32, 1..=10).unwrap(), 7);
        assert_eq!(reader.number("missing", 3u32, 1..=10).unwrap(), 3);
        assert_eq!(
            reader.number("d", 1u32, 1..=10).unwrap_err().message,
            "option `d` must be a whole number between 1 and 10"
        );
        assert!(reader.flag("b", false).unwrap());
        assert!(reader.flag("a", false).is_err());
        assert_eq!(reader.choice("c", &["auto", "csv"]).unwrap(), "auto");
        assert_eq!(reader.choice("missing", &["auto", "csv"]).unwrap(), "auto");
        assert!(reader.choice("a", &["auto", "csv"]).is_err());
        assert_eq!(reader.required("e").unwrap_err().message, "option `e` is missing");
        assert_eq!(reader.raw("e"), Some(""));
    }
}
