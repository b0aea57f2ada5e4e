//! The options of a source of files or lake tables, parsed. docs/files.md explains them.

use std::time::Duration;

use encoding_rs::Encoding;
use glob::Pattern;
use greylag_connectors_base::{declared::DeclaredTypes, options::OptionReader};
use greylag_ports::edge::Options;
use greylag_protocol::{
    Result,
    duration::{DURATION_FORM, parse_duration},
    state::{MEMORIES, MEMORY_TTL, RETENTION, SourceSpec, USUAL_RETENTION, WRITABLE},
};

use crate::{
    catalog_settings::{self, CatalogSettings},
    format::Format,
    store::{self, StoreOptions},
    web,
};

const COMMON_OPTIONS: [&str; 4] = ["path", "table", "ignore", "files_max"];
const FILE_OPTIONS: [&str; 16] = [
    "format",
    "types",
    "header",
    "delimiter",
    "null",
    "sample_rows",
    "sample_files",
    "encoding",
    "skip_rows",
    "empty_rows",
    "quote",
    "escape",
    "comment",
    "decimal_mark",
    "date_order",
    "unpack_ratio_max",
];
const FORMATS: [&str; 9] = ["auto", "parquet", "csv", "ndjson", "json", "tsv", "xlsx", "delta", "iceberg"];

const FILES_MAX: usize = 1_000_000;
const SAMPLE_ROWS_MAX: usize = 10_000_000;
const SKIP_ROWS_MAX: usize = 1_000;
/// Logs shrink to a hundredth; deflate cannot go far below a thousandth.
const UNPACK_RATIO_MAX: u64 = 500;

#[derive(Debug)]
pub(crate) struct Settings {
    pub store: StoreOptions,
    /// `None`: by extension and content.
    pub format: Option<Format>,
    pub table: Option<String>,
    pub ignored: Vec<Pattern>,
    pub files_max: usize,
    /// The number of files that give a Parquet table its columns. Without it, all do.
    pub sample_files: Option<usize>,
    pub types: DeclaredTypes,
    pub text: TextOptions,
    pub catalog: Option<CatalogSettings>,
    /// Set if the source is writable: how long replaced versions stay readable.
    pub retention: Option<Duration>,
    pub has_memories: bool,
    /// The age at which a memory is deleted.
    pub memory_ttl: Option<Duration>,
}

/// What a source declares about its text files. `None` is left to a guess.
#[derive(Debug, Clone, Default)]
pub(crate) struct TextOptions {
    pub header: bool,
    pub delimiter: Option<u8>,
    pub has_quotes: Option<bool>,
    pub escape: Option<u8>,
    pub comment: Option<u8>,
    /// The text for NULL, and whether it is that in quotes too.
    pub null: Vec<u8>,
    pub is_quoted_null: bool,
    pub encoding: Option<&'static Encoding>,
    pub skip_rows: Option<usize>,
    pub skips_empty_rows: Option<bool>,
    pub sample_rows: Option<usize>,
    pub has_decimal_comma: Option<bool>,
    pub date_order: Option<DateOrder>,
    pub unpack_ratio_max: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DateOrder {
    DayFirst,
    MonthFirst,
}

impl Settings {
    pub(crate) fn parse(spec: &SourceSpec, options: &Options) -> Result<Self> {
        let of_catalog = [&catalog_settings::OPTIONS[..], &web::OPTIONS].concat();
        let own: &[&str] = match spec.kind.as_str() {
            "delta" => &[WRITABLE, MEMORIES, MEMORY_TTL, RETENTION],
            "iceberg" => &of_catalog,
            _ => &FILE_OPTIONS,
        };
        let reader = OptionReader::new(spec, options, &[&COMMON_OPTIONS, own, &store::OPTIONS].concat())?;
        let format = if spec.kind == "files" { reader.choice("format", &FORMATS)? } else { &spec.kind };
        let ignored = reader.text("ignore").into_iter().flat_map(|list| list.split(',')).map(|pattern| {
            Pattern::new(pattern.trim()).map_err(|error| reader.invalid(format!("option `ignore`: {}", error.msg)))
        });
        let sample_files = reader.text("sample_files").map(|_| reader.number("sample_files", 2, 2..=FILES_MAX));
        Ok(Self {
            store: StoreOptions::parse(&reader)?,
            format: Format::parse(format),
            table: reader.text("table").map(str::to_owned),
            ignored: ignored.collect::<Result<_>>()?,
            files_max: reader.number("files_max", FILES_MAX, 1..=100 * FILES_MAX)?,
            sample_files: sample_files.transpose()?,
            types: DeclaredTypes::parse(reader.raw("types").unwrap_or_default())
                .map_err(|error| reader.invalid(format!("option `types`: {error}")))?,
            text: parse_text_options(&reader, format == "tsv")?,
            retention: parse_retention(&reader)?,
            has_memories: reader.flag(MEMORIES, false)?,
            memory_ttl: parse_memory_ttl(&reader)?,
            catalog: CatalogSettings::parse(&reader)?,
        })
    }
}

fn parse_retention(reader: &OptionReader<'_>) -> Result<Option<Duration>> {
    if !reader.flag(WRITABLE, false)? {
        let given = [RETENTION, MEMORIES].into_iter().find(|key| reader.text(key).is_some());
        return given.map_or(Ok(None), |key| Err(reader.invalid(format!("option `{key}` needs `writable: true`"))));
    }
    if reader.text("table").or(reader.text("ignore")).is_some() || reader.required("path")?.contains(['*', '?', '[']) {
        return Err(reader.invalid("a writable source is a whole folder, without wildcards, `table` or `ignore`"));
    }
    let retention = parse_duration(reader.text(RETENTION).unwrap_or(USUAL_RETENTION));
    retention.map(Some).ok_or_else(|| reader.invalid(format!("option `retention` must be {DURATION_FORM}")))
}

fn parse_memory_ttl(reader: &OptionReader<'_>) -> Result<Option<Duration>> {
    let Some(text) = reader.text(MEMORY_TTL) else { return Ok(None) };
    if !reader.flag(MEMORIES, false)? {
        return Err(reader.invalid(format!("option `{MEMORY_TTL}` needs `memories: true`")));
    }
    match parse_duration(text) {
        Some(ttl) if !ttl.is_zero() => Ok(Some(ttl)),
        _ => Err(reader.invalid(format!("option `{MEMORY_TTL}` must be {DURATION_FORM}, and not 0"))),
    }
}

fn parse_text_options(reader: &OptionReader<'_>, is_tsv: bool) -> Result<TextOptions> {
    let delimiter = match reader.text("delimiter").map(str::as_bytes) {
        None => is_tsv.then_some(b'\t'),
        Some(b"tab" | b"\\t") => Some(b'\t'),
        Some([byte]) if !matches!(byte, b'"' | b'\n' | b'\r') => Some(*byte),
        _ => return Err(reader.invalid("option `delimiter` must be one ASCII character or `tab`, and not a quote")),
    };
    let comment = match reader.text("comment").map(str::as_bytes) {
        None => None,
        Some([mark]) if mark.is_ascii_punctuation() && *mark != b'"' && Some(*mark) != delimiter => Some(*mark),
        _ => {
            return Err(
                reader.invalid("option `comment` must be one punctuation mark, and not a quote or the delimiter")
            );
        }
    };
    let encoding = reader.text("encoding").map(|label| {
        let label = label.replace("latin-1", "latin1");
        let unknown = || reader.invalid("option `encoding` must be a name such as `utf-16le` or `windows-1252`");
        Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(unknown)
    });
    let given = |key: &str, range| reader.text(key).map(|_| reader.number(key, 0, range)).transpose();
    let chosen = |key: &str, choices| reader.text(key).map(|_| reader.choice(key, choices)).transpose();
    let null = reader.raw("null").unwrap_or_default();
    Ok(TextOptions {
        header: reader.flag("header", true)?,
        delimiter,
        has_quotes: chosen("quote", &["\"", "none"])?.map(|quote| quote != "none"),
        escape: chosen("escape", &["\"", "\\"])?.and_then(|escape| escape.bytes().next()),
        comment,
        null: if null == "\"\"" { Vec::new() } else { null.into() },
        is_quoted_null: null == "\"\"",
        encoding: encoding.transpose()?,
        skip_rows: given("skip_rows", 0..=SKIP_ROWS_MAX)?,
        skips_empty_rows: chosen("empty_rows", &["skip", "keep"])?.map(|what| what == "skip"),
        sample_rows: given("sample_rows", 1..=SAMPLE_ROWS_MAX)?,
        has_decimal_comma: chosen("decimal_mark", &[".", ","])?.map(|mark| mark == ","),
        date_order: chosen("date_order", &["dmy", "mdy"])?
            .map(|order| if order == "dmy" { DateOrder::DayFirst } else { DateOrder::MonthFirst }),
        unpack_ratio_max: reader.number("unpack_ratio_max", UNPACK_RATIO_MAX, 1..=u64::from(u32::MAX))?,
    })
}
