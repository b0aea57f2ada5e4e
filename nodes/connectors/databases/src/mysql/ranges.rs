//! The least and the greatest value of indexed columns, which the server reads from the ends of the index.

use arrow::datatypes::{DataType, Field};
use greylag_protocol::Result;

use super::{
    definition::quoted,
    session::{Session, Table},
};

/// Smaller tables have no such statistics: no plan depends on them.
const ROWS_MIN: u64 = 10_000;

/// A column that an index begins with, and the statement that reads its range.
pub(super) struct Ranged {
    table: Table,
    column: String,
    sql: String,
}

impl Ranged {
    /// `None` if the table is small, or the column neither an integer nor a date.
    pub(super) fn of(table: &Table, rows: Option<u64>, column: &Field) -> Option<Self> {
        rows.filter(|rows| *rows >= ROWS_MIN)?;
        let name = quoted(column.name());
        let ends = match column.data_type() {
            // Days since 1970.
            DataType::Date32 => format!("TO_DAYS(MIN({name})) - 719528, TO_DAYS(MAX({name})) - 719528"),
            other if other.is_integer() => format!("MIN({name}), MAX({name})"),
            _ => return None,
        };
        let sql = format!("SELECT 1, CONCAT_WS(' ', {ends}) FROM {}.{}", quoted(&table.0), quoted(&table.1));
        Some(Self { table: table.clone(), column: column.name().clone(), sql })
    }
}

/// The ranges that the server returns, by table and column.
pub(super) async fn read(session: &mut Session, columns: Vec<Ranged>) -> Result<Vec<(Table, String, (i64, i64))>> {
    let statements: Vec<_> = columns.iter().map(|column| (&column.table, column.sql.clone())).collect();
    let found = session.text_of_each(&statements).await?;
    let ranges = columns.into_iter().zip(found);
    Ok(ranges.filter_map(|(Ranged { table, column, .. }, found)| Some((table, column, range(&found?)?))).collect())
}

/// `None` for an empty table, and for numbers that need 64 bits without a sign.
fn range(text: &str) -> Option<(i64, i64)> {
    let (least, greatest) = text.split_once(' ')?;
    least.parse().ok().zip(greatest.parse().ok())
}
