//! The options of a REST source. `NAME.path` declares a table; its other options default to those without a name.

use arrow::datatypes::DataType;
use greylag_connectors_base::{declared::DeclaredTypes, options::OptionReader};
use greylag_ports::edge::Options;
use greylag_protocol::{Result, state::SourceSpec};
use reqwest::header::HeaderName;
use serde_json::Value;
use url::Url;

use super::{filters::Filter, json_path::Selector, path::PathTemplate};
use crate::web::{self, Call, Requests, parse_url};

const SOURCE_OPTIONS: [&str; 10] = [
    "endpoint",
    "token_header",
    "token_parameter",
    "user",
    "password",
    "password_header",
    "types",
    "connections_max",
    "timeout_ms",
    "page_bytes_max",
];
const TABLE_OPTIONS: [&str; 26] = [
    "body",
    "parameters_in",
    "defaults",
    "parent",
    "format",
    "rows",
    "rows_optional",
    "columns",
    "error",
    "empty_status",
    "paging",
    "next",
    "next_header",
    "items",
    "has_more",
    "total",
    "total_pages",
    "page_parameter",
    "first_page",
    "first_offset",
    "pages_max",
    "sample_pages",
    "sample_values",
    "filters",
    "parameters",
    "keys_max",
];
const TABLES_MAX: usize = 256;
/// The most tables above a child table.
const ANCESTORS_MAX: usize = 4;
/// The most values of `IN` or of a join's keys that are requested one by one.
pub(super) const KEYS_MAX: usize = 10_000;

pub(super) struct Settings {
    pub requests: Requests,
    /// A parent comes before its children.
    pub tables: Vec<TableSettings>,
}

#[derive(Debug)]
pub(super) struct TableSettings {
    pub name: String,
    pub path: PathTemplate,
    /// The table whose rows give the values of the path's placeholders.
    pub parent: Option<String>,
    pub body: Option<Value>,
    pub has_body_parameters: bool,
    /// Parameters that are sent unless a statement sets them.
    pub defaults: Vec<(String, String)>,
    pub pages: PageSettings,
    pub sample_pages: usize,
    /// The values that placeholders and `parameters` have while the table is sampled, by their columns.
    pub sample_values: Vec<(String, String)>,
    pub filters: Vec<Filter>,
    /// Columns that rows need not have, because they are the values of parameters.
    pub parameters: Vec<Filter>,
    pub keys_max: usize,
    pub types: Vec<(String, DataType)>,
}

/// How the pages of a table are read, and how they follow each other.
#[derive(Debug)]
pub(super) struct PageSettings {
    pub is_ndjson: bool,
    pub rows: Selector,
    pub are_rows_optional: bool,
    /// The names of the values in a row that is a list. There are none if rows are objects.
    pub columns: Vec<String>,
    pub errors: ErrorSigns,
    pub empty_status: Option<u16>,
    pub paging: Paging,
    pub is_paging_declared: bool,
    /// What an offset counts, if that is not the list that `rows` goes through.
    pub items: Option<Selector>,
    pub has_more: Option<Selector>,
    pub total: Option<Selector>,
    /// This is false with `total: none`, for a server whose totals are estimates.
    pub heeds_usual_totals: bool,
    pub total_pages: Option<Selector>,
    pub pages_max: usize,
}

#[derive(Debug)]
pub(super) enum ErrorSigns {
    Usual,
    At(Selector),
    None,
}

#[derive(Debug)]
pub(super) enum Paging {
    None,
    /// Without a place of its own, the link is in the header `Link`.
    Link(Option<Next>),
    Offset {
        parameter: String,
        first: usize,
    },
    Page {
        parameter: String,
        first: usize,
    },
    Cursor {
        parameter: String,
        next: Next,
    },
}

/// Where a reply has its link or cursor.
#[derive(Debug)]
pub(super) enum Next {
    Body(Selector),
    Header(HeaderName),
}

impl Settings {
    pub(super) fn parse(spec: &SourceSpec, options: &Options) -> Result<Self> {
        let names: Vec<&str> = options.keys().filter_map(|key| key.strip_suffix(".path")).collect();
        let own =
            names.iter().flat_map(|name| TABLE_OPTIONS.iter().chain(&["path"]).map(move |key| format!("{name}.{key}")));
        let own: Vec<String> = own.collect();
        let shared = SOURCE_OPTIONS.into_iter().chain(web::OPTIONS).chain(TABLE_OPTIONS);
        let known: Vec<&str> = shared.chain(own.iter().map(String::as_str)).collect();
        let reader = OptionReader::new(spec, options, &known)?;
        if !(1..=TABLES_MAX).contains(&names.len()) || names.iter().any(|name| name.is_empty() || name.contains('/')) {
            return Err(reader.invalid(format!("declare 1 to {TABLES_MAX} tables, each with an option `NAME.path`")));
        }
        let requests = parse_requests(&reader)?;
        let types = DeclaredTypes::parse(reader.raw("types").unwrap_or_default())
            .map_err(|error| reader.invalid(format!("option `types`: {error}")))?;
        let tables = names.iter().map(|name| TableReader { reader: &reader, name }.parse(&requests.endpoint, &types));
        Ok(Self { tables: sort_parents_first(&reader, tables.collect::<Result<_>>()?)?, requests })
    }
}

fn parse_requests(reader: &OptionReader<'_>) -> Result<Requests> {
    let has_credential = reader.text("credential").is_some();
    for (key, needed) in [
        ("token_header", if has_credential { "credential" } else { "token" }),
        ("token_parameter", if has_credential { "credential" } else { "token" }),
        ("password", if reader.text("password_header").is_some() { "password_header" } else { "user" }),
        ("password_header", "password"),
        ("credential", "oauth2_server_uri"),
        ("scope", "credential"),
    ] {
        reader.text(key).map(|_| reader.required(needed)).transpose()?;
    }
    if has_credential && reader.text("token").is_some() {
        return Err(reader.invalid("a source has either option `token` or option `credential`"));
    }
    let endpoint = parse_url(reader, "endpoint")?.ok_or_else(|| reader.invalid("option `endpoint` is missing"))?;
    Requests::parse(reader, endpoint)
}

fn sort_parents_first(reader: &OptionReader<'_>, mut rest: Vec<TableSettings>) -> Result<Vec<TableSettings>> {
    let mut sorted: Vec<TableSettings> = Vec::new();
    for _ in 0..=ANCESTORS_MAX {
        let is_sorted = |parent: &String| sorted.iter().any(|table| table.name == *parent);
        let (ready, waiting): (Vec<_>, Vec<_>) = rest.into_iter().partition(|table| table.parent.iter().all(is_sorted));
        sorted.extend(ready);
        rest = waiting;
    }
    match rest.first() {
        None => Ok(sorted),
        Some(TableSettings { name, .. }) => Err(reader.invalid(format!(
            "option `{name}.parent` must name another table, and at most {ANCESTORS_MAX} can stand above one"
        ))),
    }
}

impl TableSettings {
    /// Returns the call for a URL of this table, before any parameter is set.
    pub(super) fn start_call(&self, url: Url) -> Call {
        Call { url, body: self.body.clone(), has_body_parameters: self.has_body_parameters }
    }

    /// Returns the columns whose values are those that were sent: in the path, or as `parameters`.
    pub(super) fn list_supplied(&self) -> impl Iterator<Item = &str> {
        let placeholders = self.path.placeholders.iter().map(|placeholder| placeholder.column.as_str());
        placeholders.chain(self.parameters.iter().map(|parameter| parameter.column.as_str()))
    }
}

struct TableReader<'a> {
    reader: &'a OptionReader<'a>,
    name: &'a str,
}

impl TableReader<'_> {
    fn parse(&self, endpoint: &Url, types: &DeclaredTypes) -> Result<TableSettings> {
        let Self { reader, name } = *self;
        let path = PathTemplate::parse(endpoint, reader.raw(&self.choose_key("path")).unwrap_or_default());
        let body = self.text("body").map(serde_json::from_str::<Value>).transpose();
        let body = body.map_err(|error| self.invalid("body", &format!("JSON: {error}")))?;
        let place = reader.choice(&self.choose_key("parameters_in"), &["body", "query"])?;
        let table = TableSettings {
            name: name.to_owned(),
            path: path.ok_or_else(|| self.invalid("path", "a path below `endpoint`"))?,
            parent: self.text("parent").map(str::to_owned),
            has_body_parameters: place == "body" && body.as_ref().is_some_and(Value::is_object),
            body,
            defaults: self.parse_pairs("defaults")?,
            pages: self.parse_pages()?,
            sample_pages: reader.number(&self.choose_key("sample_pages"), 1, 0..=100)?,
            sample_values: self.parse_pairs("sample_values")?,
            filters: Filter::parse_all(self.text("filters").unwrap_or_default())
                .ok_or_else(|| self.invalid("filters", "a list such as `status=state, updated>=since`"))?,
            parameters: Filter::parse_all(self.text("parameters").unwrap_or_default())
                .filter(|parameters| parameters.iter().all(Filter::is_equality))
                .ok_or_else(|| self.invalid("parameters", "a list such as `q, language=lang`"))?,
            keys_max: reader.number(&self.choose_key("keys_max"), 32, 1..=KEYS_MAX)?,
            types: types.of(name).map(|(column, data_type)| (column.to_owned(), data_type.clone())).collect(),
        };
        self.check_placeholders(&table).map(|()| table)
    }

    fn check_placeholders(&self, table: &TableSettings) -> Result<()> {
        if table.parent.is_some() && table.path.placeholders.is_empty() {
            return Err(
                self.invalid("path", "a path with a column of its parent, such as `orders/{order_id=id}/lines`")
            );
        }
        let own = table.path.fill(|_| Some("x".to_owned())).map(|url| table.start_call(url));
        if table.parameters.iter().any(|one| own.as_ref().is_some_and(|call| call.has_parameter(&one.parameter))) {
            return Err(self.invalid("parameters", "a list of parameters that the path and the body do not set"));
        }
        Ok(())
    }

    fn parse_pages(&self) -> Result<PageSettings> {
        let reader = self.reader;
        let status = self.choose_key("empty_status");
        let errors = match self.text("error") {
            Some("none") => ErrorSigns::None,
            _ => self.parse_selector("error")?.map_or(ErrorSigns::Usual, ErrorSigns::At),
        };
        let ignores_totals = self.text("total") == Some("none");
        let columns = self.text("columns").into_iter().flat_map(|list| list.split(','));
        Ok(PageSettings {
            is_ndjson: reader.choice(&self.choose_key("format"), &["json", "ndjson"])? == "ndjson",
            rows: self.parse_selector("rows")?.unwrap_or_default(),
            are_rows_optional: reader.flag(&self.choose_key("rows_optional"), false)?,
            columns: columns.map(|name| name.trim().to_owned()).collect(),
            errors,
            empty_status: reader.text(&status).map(|_| reader.number(&status, 404, 400..=499)).transpose()?,
            paging: self.parse_paging()?,
            is_paging_declared: ["paging", "next", "next_header"].iter().any(|key| self.text(key).is_some()),
            items: self.parse_selector("items")?,
            has_more: self.parse_selector("has_more")?,
            total: if ignores_totals { None } else { self.parse_selector("total")? },
            heeds_usual_totals: !ignores_totals,
            total_pages: self.parse_selector("total_pages")?,
            pages_max: reader.number(&self.choose_key("pages_max"), 10_000, 1..=1_000_000)?,
        })
    }

    fn choose_key(&self, key: &str) -> String {
        Some(format!("{}.{key}", self.name))
            .filter(|own| self.reader.raw(own).is_some())
            .unwrap_or_else(|| key.to_owned())
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.reader.text(&self.choose_key(key))
    }

    fn invalid(&self, key: &str, form: &str) -> greylag_protocol::MeshError {
        self.reader.invalid(format!("option `{}` must be {form}", self.choose_key(key)))
    }

    fn parse_selector(&self, key: &str) -> Result<Option<Selector>> {
        let parsed = self.text(key).map(Selector::parse).transpose();
        parsed.map_err(|why| self.invalid(key, &format!("a JSON path such as `$.data`: {why}")))
    }

    fn parse_pairs(&self, key: &str) -> Result<Vec<(String, String)>> {
        let pairs = self.text(key).into_iter().flat_map(|list| list.split(',')).map(|pair| {
            let (name, value) = pair.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
            Some((name.trim().to_owned(), value.trim().to_owned()))
        });
        pairs.collect::<Option<_>>().ok_or_else(|| self.invalid(key, "a list such as `state=all, sort=created`"))
    }

    fn parse_paging(&self) -> Result<Paging> {
        let kind = self.reader.choice(&self.choose_key("paging"), &["link", "offset", "page", "cursor", "none"])?;
        let parameter = self.text("page_parameter").unwrap_or(kind).to_owned();
        let next = match self.text("next_header") {
            Some(name) => Some(Next::Header(name.parse().map_err(|_| self.invalid("next_header", "a header's name"))?)),
            None => self.parse_selector("next")?.map(Next::Body),
        };
        Ok(match (kind, next) {
            ("link", next) => Paging::Link(next),
            ("offset", _) => {
                Paging::Offset { parameter, first: self.reader.number(&self.choose_key("first_offset"), 0, 0..=1)? }
            }
            ("page", _) => {
                Paging::Page { parameter, first: self.reader.number(&self.choose_key("first_page"), 1, 0..=1)? }
            }
            ("cursor", Some(next)) => Paging::Cursor { parameter, next },
            ("cursor", None) => {
                let name = self.name;
                return Err(self
                    .reader
                    .invalid(format!("paging by cursor needs option `{name}.next` or `next_header`")));
            }
            _ => Paging::None,
        })
    }
}
