//! What the name of a file says about its content.

/// How the rows of a table are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    Parquet,
    Csv,
    /// Objects one after the other, or in one array.
    Ndjson,
    Xlsx,
    Delta,
    Iceberg,
}

impl Format {
    /// From the option `format`, or from an extension.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "parquet" | "parq" | "pq" => Self::Parquet,
            "csv" | "tsv" => Self::Csv,
            "ndjson" | "jsonl" | "json" => Self::Ndjson,
            "xlsx" | "xlsm" => Self::Xlsx,
            "delta" => Self::Delta,
            "iceberg" => Self::Iceberg,
            _ => return None,
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Csv => "csv",
            Self::Ndjson => "ndjson",
            Self::Xlsx => "xlsx",
            Self::Delta => "delta",
            Self::Iceberg => "iceberg",
        }
    }

    pub(crate) fn is_lake(self) -> bool {
        matches!(self, Self::Delta | Self::Iceberg)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hint {
    Known(Format),
    /// A name that jobs give to their output. The file must have the format of its table.
    Part,
    /// The file is read if it has the format and a column of its table.
    Maybe,
    /// Rows in a format that cannot be read.
    Unreadable,
    NoData,
}

const PACKED: [&str; 4] = ["gz", "gzip", "zst", "zstd"];
const UNREADABLE: &str = "7z arrow avro br bz2 deflate feather ipc lz4 lzo ods orc rar snappy tar xls xlsb xz zip";
const NOTES: [&str; 7] = ["changelog", "copying", "license", "makefile", "manifest", "notice", "readme"];

/// The name without the extension of gzip or zstd.
pub(crate) fn strip_packing(name: &str) -> &str {
    let packed = name.rsplit_once('.').filter(|(_, last)| PACKED.contains(&last.to_ascii_lowercase().as_str()));
    packed.map_or(name, |(rest, _)| rest)
}

/// The name of the table that the file would be on its own, and what its extensions say.
pub(crate) fn parse_name(name: &str) -> (&str, Hint) {
    let unpacked = strip_packing(name);
    let (stem, extension) = unpacked.rsplit_once('.').unwrap_or((unpacked, ""));
    let extension = extension.to_ascii_lowercase();
    let hint = match Format::parse(&extension).filter(|format| !format.is_lake()) {
        // Excel keeps such a file beside an open workbook.
        _ if name.starts_with("~$") => Hint::NoData,
        Some(format) => Hint::Known(format),
        None if UNREADABLE.split(' ').any(|known| known == extension) => Hint::Unreadable,
        None if NOTES.contains(&stem.to_ascii_lowercase().as_str()) => Hint::NoData,
        None if ["txt", "log"].contains(&extension.as_str()) => Hint::Maybe,
        None if ["", "dat", "tab", "psv"].contains(&extension.as_str()) => Hint::Part,
        // Rotated logs, and Spark's `part-0.c000`.
        None if extension.trim_start_matches('c').parse::<u32>().is_ok() => Hint::Part,
        None => Hint::NoData,
    };
    (stem, hint)
}

/// Whether every release has made a table of a file with this name. It then keeps its name against other files.
pub(crate) fn has_precedence(name: &str) -> bool {
    let extension = name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
    ["parquet", "parq", "csv", "ndjson", "jsonl", "json"].contains(&extension.as_str())
}
