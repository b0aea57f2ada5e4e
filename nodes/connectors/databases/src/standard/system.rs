//! The systems behind ADBC drivers whose SQL is known, and which of their columns compare as the engine's do.

use arrow::datatypes::{DataType, TimeUnit};
use greylag_connectors_base::options::OptionReader;
use greylag_protocol::Result;

/// SQL Server rounds a sum with more places to fit 38 digits, once it has been widened beyond `int`.
const SQL_SERVER_SCALE_MAX: i8 = 18;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Postgres,
    SqlServer,
    Oracle,
    Snowflake,
    BigQuery,
    Other,
}

/// Each system has its value of option `system`, and a part of the name that its drivers report.
const NAMES: [(System, &str, &str); 5] = [
    (System::Postgres, "postgres", "postgresql"),
    (System::SqlServer, "sqlserver", "sql server"),
    (System::Oracle, "oracle", "oracle"),
    (System::Snowflake, "snowflake", "snowflake"),
    (System::BigQuery, "bigquery", "bigquery"),
];

impl System {
    /// Returns `None` if the driver is to be asked.
    pub(crate) fn parse(reader: &OptionReader<'_>) -> Result<Option<Self>> {
        let choices = ["auto", "postgres", "sqlserver", "oracle", "snowflake", "bigquery", "other"];
        let chosen = reader.choice("system", &choices)?;
        let known = NAMES.iter().find(|(_, option, _)| *option == chosen);
        Ok((chosen != "auto").then(|| known.map_or(Self::Other, |(system, ..)| *system)))
    }

    pub(crate) fn recognize(vendor: &str) -> Self {
        let vendor = vendor.to_lowercase();
        NAMES.iter().find(|(.., part)| vendor.contains(part)).map_or(Self::Other, |(system, ..)| *system)
    }

    /// Returns whether the system compares, sorts and groups a column of this type as the engine does. The columns of
    /// PostgreSQL are judged by its own catalog instead.
    pub(crate) fn compares_alike(self, data_type: &DataType) -> bool {
        match (self, data_type) {
            (Self::Postgres | Self::Other, _) => false,
            (_, DataType::Int16 | DataType::Int32 | DataType::Int64) => true,
            (Self::SqlServer, DataType::Decimal128(_, scale)) => (0..=SQL_SERVER_SCALE_MAX).contains(scale),
            (_, DataType::Decimal128(_, scale)) => *scale >= 0,
            // Oracle's `DATE` has a time of day, which a driver that reports a date has dropped.
            (Self::Oracle, DataType::Date32) => false,
            (_, DataType::Date32) => true,
            (Self::BigQuery, DataType::Timestamp(TimeUnit::Microsecond, _)) => true,
            _ => false,
        }
    }

    /// Returns whether `=` on the system's type of this name finds at least all texts with equal bytes. The large text
    /// types of SQL Server and Oracle have no `=`.
    pub(crate) fn finds_equal_texts(self, type_name: &str) -> bool {
        let names: &[&str] = match self {
            Self::SqlServer => &["varchar", "nvarchar", "char", "nchar"],
            Self::Oracle => &["varchar2", "nvarchar2"],
            Self::Snowflake => &["text", "varchar"],
            Self::BigQuery => &["string"],
            Self::Postgres | Self::Other => &[],
        };
        let base = type_name.split('(').next().unwrap_or_default().trim();
        names.iter().any(|name| name.eq_ignore_ascii_case(base))
    }

    pub(crate) fn choose_ping(self) -> &'static str {
        if self == Self::Oracle { "SELECT 1 FROM dual" } else { "SELECT 1" }
    }
}
