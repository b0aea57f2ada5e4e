//! Functions for reading PostgreSQL's catalog: `format_type` writes a type from `pg_attribute` as in SQL, `int2vector`
//! a list of columns as clients expect it, and `parse_ident` splits `schema.table`.

use std::sync::Arc;

use arrow::{
    array::{ListBuilder, StringBuilder},
    datatypes::{DataType, Field},
};
use datafusion::common::Result;
use greylag_protocol::postgres::{ColumnType, element_of, precision_and_scale, type_with};

use super::{
    call::{
        Gives,
        Kind::{Integer, List, Text},
        Scalar, failed, form, scalar,
    },
    elements,
    growth::Growth::{Arguments, Constants},
    written as written_value,
};

pub(super) static FUNCTIONS: [Scalar; 4] = [
    scalar!(Constants, "pg_size_pretty" => form(&[Integer], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| Some(Ok(write_size(args.integer(0, row)?))))
    })),
    scalar!(Arguments(16), "parse_ident" =>
    form(&[Text], Gives::Computed(|_| Ok(DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true))))), |args| {
        let mut lists = ListBuilder::new(StringBuilder::new());
        for row in 0..args.rows {
            match args.text(0, row).map(parts).transpose()? {
                Some(parts) => lists.append_value(parts.into_iter().map(Some)),
                None => lists.append_null(),
            }
        }
        Ok(Arc::new(lists.finish()))
    })),
    scalar!(Constants, "int2vector" => form(&[List], Gives::Vector, |args| {
        args.texts(|row| args.place(0, row).map(|(lists, place)| {
            let numbers = elements(lists, place)?;
            Ok((0..numbers.len()).map(|row| written_value(&numbers, row)).collect::<Result<Vec<_>>>()?.join(" "))
        }))
    })),
    scalar!(Constants, "format_type" =>
    form(&[Integer, Integer], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| args.integer(0, row).map(|oid| Ok(written(oid, args.integer(1, row).unwrap_or(-1)))))
    })),
];

/// In the first unit in which it is less than 10,240, rounded.
fn write_size(bytes: i64) -> String {
    let round = |shift: u32| (u128::from(bytes.unsigned_abs()) + (1 << shift >> 1)) >> shift;
    let mut units = (0..).step_by(10).zip(["bytes", "kB", "MB", "GB", "TB"]);
    let (shift, unit) = units.find(|(shift, _)| round(*shift) < 10_240).unwrap_or((50, "PB"));
    format!("{}{} {unit}", if bytes < 0 { "-" } else { "" }, round(shift))
}

/// The parts of a name with dots, as SQL reads it.
fn parts(name: &str) -> Result<Vec<String>> {
    let (mut parts, mut rest) = (Vec::new(), name.trim());
    loop {
        let (part, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let (mut part, mut after) = quoted.split_once('"').unwrap_or_default();
                let mut whole = part.to_owned();
                while let Some(more) = after.strip_prefix('"') {
                    (part, after) = more.split_once('"').unwrap_or_default();
                    whole.push('"');
                    whole.push_str(part);
                }
                (whole, after)
            }
            None => {
                let end = rest
                    .find(|c: char| c.is_ascii() && !c.is_alphanumeric() && c != '_' && c != '$')
                    .unwrap_or(rest.len());
                (rest[..end].to_lowercase(), &rest[end..])
            }
        };
        let next = after.strip_prefix('.');
        if part.is_empty() || (next.is_none() && !after.is_empty()) {
            return failed("`parse_ident`: this is not a name");
        }
        parts.push(part);
        match next {
            Some(next) => rest = next,
            None => return Ok(parts),
        }
    }
}

fn written(oid: i64, modifier: i64) -> String {
    let oid = u32::try_from(oid).unwrap_or_default();
    let (of, brackets) = match (type_with(oid), element_of(oid)) {
        (Some(of), _) => (of, ""),
        (None, Some(element)) => (element, "[]"),
        (None, None) => return "???".to_owned(),
    };
    let kind = ColumnType { of, is_array: false, modifier: i32::try_from(modifier).unwrap_or(-1) };
    let limits = match precision_and_scale(kind.modifier).filter(|_| of.name == "numeric") {
        Some((precision, scale)) => format!("({precision},{scale})"),
        None => kind.characters_max().map(|characters| format!("({characters})")).unwrap_or_default(),
    };
    format!("{}{limits}{brackets}", of.sql_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_in_sql() {
        assert_eq!(parts("Shop.\"A.b\"\"\".c").ok(), Some(["shop", "A.b\"", "c"].map(str::to_owned).to_vec()));
        assert!(["", "a.", "a b", "'a'"].iter().all(|name| parts(name).is_err()));
    }

    #[test]
    fn types_are_written_as_in_sql() {
        let cases = [
            (23, -1, "integer"),
            (1700, 786_438, "numeric(12,2)"),
            (1043, 29, "character varying(25)"),
            (1009, -1, "text[]"),
            (1, -1, "???"),
        ];
        for (oid, modifier, expected) in cases {
            assert_eq!(written(oid, modifier), expected);
        }
    }
}
