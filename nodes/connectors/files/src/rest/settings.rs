//! The options of a REST source. `NAME.path` declares a table; its other options default to those without a name.

use std::{path::PathBuf, time::Duration};

use arrow::datatypes::DataType;
use greylag_connectors_base::{declared::DeclaredTypes, options::OptionReader};
use greylag_ports::edge::Options;
use greylag_protocol::{Result, state::SourceSpec};
use reqwest::header::{ACCEPT, ACCEPT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use url::Url;

use super::{filters::Filter, json_path::Selector};
use crate::store::parse_address;

const SOURCE_OPTIONS: [&str; 12] = [
    "endpoint",
    "token",
    "token_header",
    "token_parameter",
    "user",
    "password",
    "headers",
    "tls_ca",
    "types",
    "connections_max",
    "timeout_ms",
    "page_bytes_max",
];
const TABLE_OPTIONS: [&str; 10] = [
    "rows",
    "rows_optional",
    "paging",
    "next",
    "has_more",
    "page_parameter",
    "first_page",
    "pages_max",
    "sample_pages",
    "filters",
];
const TABLES_MAX: usize = 256;

pub(super) struct Settings {
    pub requests: Requests,
    pub tables: Vec<TableSettings>,
}

/// What all requests have in common, apart from the values of credentials.
#[derive(Debug)]
pub(super) struct Requests {
    pub endpoint: Url,
    pub ca: Option<PathBuf>,
    pub headers: HeaderMap,
    pub token_header: Option<HeaderName>,
    pub token_parameter: Option<String>,
    pub connections_max: usize,
    pub timeout: Duration,
    pub page_bytes_max: usize,
}

#[derive(Debug)]
pub(super) struct TableSettings {
    pub name: String,
    pub url: Url,
    pub rows: Selector,
    pub are_rows_optional: bool,
    pub paging: Paging,
    pub has_more: Option<Selector>,
    pub pages_max: usize,
    pub sample_pages: usize,
    pub filters: Vec<Filter>,
    pub types: Vec<(String, DataType)>,
}

#[derive(Debug)]
pub(super) enum Paging {
    None,
    /// In the body, or else in the header `Link`.
    Link(Option<Selector>),
    Offset {
        parameter: String,
    },
    Page {
        parameter: String,
        first: usize,
    },
    Cursor {
        parameter: String,
        next: Selector,
    },
}

impl Settings {
    pub(super) fn parse(spec: &SourceSpec, options: &Options) -> Result<Self> {
        let names: Vec<&str> = options.keys().filter_map(|key| key.strip_suffix(".path")).collect();
        let own =
            names.iter().flat_map(|name| TABLE_OPTIONS.iter().chain(&["path"]).map(move |key| format!("{name}.{key}")));
        let own: Vec<String> = own.collect();
        let known: Vec<&str> =
            SOURCE_OPTIONS.into_iter().chain(TABLE_OPTIONS).chain(own.iter().map(String::as_str)).collect();
        let reader = OptionReader::new(spec, options, &known)?;
        if !(1..=TABLES_MAX).contains(&names.len()) || names.iter().any(|name| name.is_empty() || name.contains('/')) {
            return Err(reader.invalid(format!("declare 1 to {TABLES_MAX} tables, each with an option `NAME.path`")));
        }
        let requests = parse_requests(&reader)?;
        let types = DeclaredTypes::parse(reader.raw("types").unwrap_or_default())
            .map_err(|error| reader.invalid(format!("option `types`: {error}")))?;
        let tables = names.iter().map(|name| TableReader { reader: &reader, name }.parse(&requests.endpoint, &types));
        Ok(Self { tables: tables.collect::<Result<_>>()?, requests })
    }
}

fn parse_requests(reader: &OptionReader<'_>) -> Result<Requests> {
    let token_header = reader.text("token_header").map(str::parse).transpose();
    for (key, needed) in [("token_header", "token"), ("token_parameter", "token"), ("password", "user")] {
        reader.text(key).map(|_| reader.required(needed)).transpose()?;
    }
    let mut headers = reader.headers()?;
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static("application/json"));
    headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("gzip"));
    Ok(Requests {
        endpoint: parse_address(reader, "endpoint")?
            .and_then(|text| Url::parse(&text).ok())
            .ok_or_else(|| reader.invalid("option `endpoint` is missing"))?,
        ca: reader.text("tls_ca").map(PathBuf::from),
        headers,
        token_header: token_header.map_err(|_| reader.invalid("option `token_header` must be a header's name"))?,
        token_parameter: reader.text("token_parameter").map(str::to_owned),
        connections_max: reader.number("connections_max", 4, 1..=64)?,
        timeout: Duration::from_millis(reader.number("timeout_ms", 30_000, 1..=600_000)?),
        page_bytes_max: reader.number("page_bytes_max", 16 << 20, 1..=256 << 20)?,
    })
}

struct TableReader<'a> {
    reader: &'a OptionReader<'a>,
    name: &'a str,
}

impl TableReader<'_> {
    fn parse(&self, endpoint: &Url, types: &DeclaredTypes) -> Result<TableSettings> {
        let Self { reader, name } = *self;
        let path = reader.raw(&self.choose_key("path")).unwrap_or_default().trim_start_matches('/');
        let url = if path.starts_with("http://") || path.starts_with("https://") {
            None
        } else {
            Url::parse(&format!("{}/{path}", endpoint.as_str().trim_end_matches('/'))).ok()
        };
        let filters = self.choose_key("filters");
        Ok(TableSettings {
            name: name.to_owned(),
            url: url.ok_or_else(|| reader.invalid(format!("option `{name}.path` must be a path below `endpoint`")))?,
            rows: self.parse_selector("rows")?.unwrap_or_default(),
            are_rows_optional: reader.flag(&self.choose_key("rows_optional"), false)?,
            paging: self.parse_paging()?,
            has_more: self.parse_selector("has_more")?,
            pages_max: reader.number(&self.choose_key("pages_max"), 10_000, 1..=1_000_000)?,
            sample_pages: reader.number(&self.choose_key("sample_pages"), 1, 0..=100)?,
            filters: Filter::parse_all(reader.text(&filters).unwrap_or_default()).ok_or_else(|| {
                reader.invalid(format!("option `{filters}` must be a list such as `status=state, updated>=since`"))
            })?,
            types: types.of(name).map(|(column, data_type)| (column.to_owned(), data_type.clone())).collect(),
        })
    }

    fn choose_key(&self, key: &str) -> String {
        Some(format!("{}.{key}", self.name))
            .filter(|own| self.reader.raw(own).is_some())
            .unwrap_or_else(|| key.to_owned())
    }

    fn parse_selector(&self, key: &str) -> Result<Option<Selector>> {
        let key = self.choose_key(key);
        let parsed = self.reader.text(&key).map(Selector::parse).transpose();
        parsed.map_err(|why| self.reader.invalid(format!("option `{key}` must be a JSON path such as `$.data`: {why}")))
    }

    fn parse_paging(&self) -> Result<Paging> {
        let kind = self.reader.choice(&self.choose_key("paging"), &["link", "offset", "page", "cursor", "none"])?;
        let parameter = self.reader.text(&self.choose_key("page_parameter")).unwrap_or(kind).to_owned();
        Ok(match (kind, self.parse_selector("next")?) {
            ("link", next) => Paging::Link(next),
            ("offset", _) => Paging::Offset { parameter },
            ("page", _) => {
                Paging::Page { parameter, first: self.reader.number(&self.choose_key("first_page"), 1, 0..=1)? }
            }
            ("cursor", Some(next)) => Paging::Cursor { parameter, next },
            ("cursor", None) => {
                return Err(self.reader.invalid(format!("paging by cursor needs option `{}.next`", self.name)));
            }
            _ => Paging::None,
        })
    }
}
