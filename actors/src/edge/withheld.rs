//! Replaces tables whose definitions cannot be sent by tables without columns that say why. Coordinators list such a
//! table, and refuse statements on it with GL3018.
//!
//! INVARIANT: no single table keeps the other tables of its source from being described.

use std::cmp::Reverse;

use greylag_protocol::{
    ErrorCode,
    frame::REPLY_BYTES_MAX,
    ipc::{SCHEMA_BYTES_MAX, TYPE_DEPTH_MAX},
    schema::{SourceSchema, TableSchema, WireSchema},
    wire,
};

/// Most bytes of all tables in a reply. The rest is for the source's own facts, and for the tables that are withheld.
pub(super) const TABLES_BYTES_MAX: usize = REPLY_BYTES_MAX - (1 << 20);
/// No real table has this definition, so edges refuse the sub-queries of earlier releases, which ignore the reason.
const DEFINITION: &str = "withheld";

/// Withholds a table whose columns cannot be encoded.
pub(super) fn withhold_unsendable(table: &mut TableSchema) {
    let Err(error) = WireSchema(table.every_column()).check_encodable() else { return };
    // The error's own message may name a column that is hidden from the reader.
    let reason = match error.code {
        ErrorCode::FrameTooLarge => {
            format!("the names and types of its columns take more than {SCHEMA_BYTES_MAX} bytes")
        }
        _ => format!("the type of a column has more than {TYPE_DEPTH_MAX} levels, or cannot be sent"),
    };
    withhold(table, &reason);
}

/// Withholds the largest tables until the others take at most `bytes_max`.
pub(super) fn withhold_largest(schema: &mut SourceSchema, bytes_max: usize) {
    let measure = |table: &TableSchema| wire::encode(table, usize::MAX).map_or(0, |bytes| bytes.len());
    let mut sized: Vec<_> = schema.tables.iter_mut().map(|table| (measure(table), table)).collect();
    let mut total: usize = sized.iter().map(|(bytes, _)| bytes).sum();
    sized.sort_by_key(|(bytes, _)| Reverse(*bytes));
    let reason = format!("it is among the largest of a source whose definitions take more than {bytes_max} bytes");
    for (bytes, table) in sized {
        if total <= bytes_max {
            return;
        }
        withhold(table, &reason);
        total = total - bytes + measure(table);
    }
}

fn withhold(table: &mut TableSchema, reason: &str) {
    *table = TableSchema {
        schema: std::mem::take(&mut table.schema),
        name: std::mem::take(&mut table.name),
        columns: table.columns.withhold(reason),
        native: Vec::new(),
        primary_key: Vec::new(),
        unique: Vec::new(),
        foreign_keys: Vec::new(),
        rows: None,
        bytes: None,
        row_groups: None,
        definition: DEFINITION.to_owned(),
        unsupported: Vec::new(),
        comment: Some(format!("This table cannot be read: {reason}.")),
    };
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::datatypes::{DataType, Field, Schema};
    use greylag_protocol::{SourceName, schema::Dialect};

    use super::*;

    fn make_table(columns: usize, name_bytes: usize, data_type: &DataType) -> TableSchema {
        let fields = (0..columns).map(|at| Field::new(format!("{at:0name_bytes$}"), data_type.clone(), true));
        let columns = WireSchema::from(Schema::new(fields.collect::<Vec<_>>()));
        TableSchema {
            schema: "main".into(),
            name: "t".into(),
            columns: columns.with_ancestors(&[["main".into(), "parent".into()]]),
            native: Vec::new(),
            primary_key: Vec::new(),
            unique: Vec::new(),
            foreign_keys: Vec::new(),
            rows: None,
            bytes: None,
            row_groups: None,
            definition: String::new(),
            unsupported: Vec::new(),
            comment: None,
        }
    }

    #[test]
    fn only_a_table_that_cannot_be_sent_is_withheld() {
        let nest = |levels| (1..levels).fold(DataType::Int64, |item, _| DataType::new_list(item, true));
        for (mut table, reason) in [
            (make_table(10_000, 128, &DataType::Int64), None),
            (make_table(10_000, 256, &DataType::Int64), Some("take more than")),
            (make_table(1, 1, &nest(TYPE_DEPTH_MAX)), None),
            (make_table(1, 1, &nest(TYPE_DEPTH_MAX + 1)), Some("levels")),
        ] {
            let before = table.clone();
            withhold_unsendable(&mut table);
            assert!(wire::encode(&table, REPLY_BYTES_MAX).is_ok());
            assert_eq!(table.columns.ancestors(), before.columns.ancestors());
            match reason {
                Some(reason) => assert!(table.columns.find_withholding_reason().unwrap().contains(reason)),
                None => assert_eq!(table, before),
            }
        }
    }

    #[test]
    fn earlier_releases_take_no_composite_type_for_a_table() {
        #[derive(serde::Deserialize)]
        struct EarlierSchema {
            tables: Vec<TableSchema>,
        }
        let table = make_table(1, 8, &DataType::Int64);
        let composite = TableSchema { columns: table.columns.clone().mark_composite_type(), ..table.clone() };
        let mut withheld = composite.clone();
        withhold(&mut withheld, "it is too large");
        let schema = make_source(vec![table.clone(), composite, withheld]);
        let bytes = wire::encode(&schema, usize::MAX).unwrap();
        assert_eq!(wire::decode::<SourceSchema>(&bytes, usize::MAX).unwrap(), schema);
        assert_eq!(wire::decode::<EarlierSchema>(&bytes, usize::MAX).unwrap().tables, [table]);
    }

    fn make_source(tables: Vec<TableSchema>) -> SourceSchema {
        SourceSchema {
            source: SourceName::new("a").unwrap(),
            kind: "postgres".into(),
            dialect: Dialect::Postgres,
            version: String::new(),
            default_schema: "main".into(),
            tables,
        }
    }

    #[test]
    fn the_largest_tables_make_room_for_the_others() {
        for (bytes_max, expected) in
            [(100_000, [false; 3]), (30_000, [false, true, false]), (5_000, [true, true, false])]
        {
            let mut schema =
                make_source([100, 300, 1].map(|columns| make_table(columns, 63, &DataType::Int64)).to_vec());
            withhold_largest(&mut schema, bytes_max);
            let withheld = schema.tables.iter().map(|table| table.columns.find_withholding_reason().is_some());
            assert_eq!(withheld.collect::<Vec<_>>(), expected, "{bytes_max}");
        }
    }
}
