//! Writes the reply to an operation from the rows that its reads have fetched.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{restricted::list_marks, text};
use serde_json::json;

use super::{
    catalog::{NO_TABLES, QUERY, Shape},
    failure::Failure,
    fetch::Fetched,
    introspection::write_introspection,
    operation::Selected,
    output::{Writer, Written},
    plan::{Output, Read},
    schema::Schema,
};

pub(super) fn write_reply(
    schema: &Schema,
    fields: &[Selected],
    reads: &[Read],
    fetched: &[Fetched],
) -> Result<Vec<u8>, Failure> {
    let mut writer = Writer::default();
    writer.write_raw("{\"data\":")?;
    writer.write_object(fields.iter().map(|field| (field.key.as_str(), field)), |writer, field| {
        let written = match (reads.iter().zip(fetched).find(|(read, _)| read.key == field.key), field.name.as_str()) {
            (Some((read, fetched)), _) => write_read(writer, read, fetched, 0),
            (None, "__typename") => writer.write_text(QUERY),
            (None, NO_TABLES) => writer.write_raw("true"),
            (None, _) => write_introspection(writer, schema.types.registry(), field),
        };
        written.map_err(|failure| failure.locate(field.at).name_root(&field.key))
    })?;
    let mut marks = BTreeMap::new();
    collect_marks(fetched, &mut marks);
    if !marks.is_empty() {
        writer.write_raw(&format!(",\"extensions\":{}", json!(marks)))?;
    }
    writer.write_raw("}\n")?;
    Ok(writer.0)
}

/// Collects the tables that policies filter, and the columns that they mask, in all reads.
fn collect_marks<'a>(reads: &'a [Fetched], marks: &mut BTreeMap<&'static str, BTreeSet<&'a str>>) {
    for fetched in reads {
        for (mark, names) in list_marks(fetched.rows.schema_ref()) {
            marks.entry(mark).or_default().extend(names);
        }
        collect_marks(&fetched.nested, marks);
    }
}

/// The value of a read's field in one row of its parent.
fn write_read(writer: &mut Writer, read: &Read, fetched: &Fetched, parent: usize) -> Written {
    match (read.shape, fetched.list_rows_of(parent)) {
        (Shape::Page, rows) => writer.write_list(rows, |writer, row| write_row(writer, read, fetched, *row)),
        (Shape::One, [row, ..]) => write_row(writer, read, fetched, *row),
        (Shape::One, []) => writer.write_null(),
        (Shape::Count, [row, ..]) => writer.write_text(&text::written(fetched.rows.column(read.columns.len()), *row)?),
        (Shape::Count, []) => writer.write_text("0"),
    }
}

fn write_row(writer: &mut Writer, read: &Read, fetched: &Fetched, row: usize) -> Written {
    let rows = &fetched.rows;
    writer.write_object(
        read.outputs.iter().map(|(key, output)| (key.as_str(), output)),
        |writer, output| match output {
            Output::TypeName => writer.write_text(&read.type_name),
            Output::Column(at, of_type) => {
                writer.write_value(rows.column(*at), row, rows.schema_ref().field(*at), *of_type)
            }
            Output::Nested(at) => write_read(writer, &read.nested[*at], &fetched.nested[*at], row),
        },
    )
}
