//! Functions for reading PostgreSQL's catalog: `format_type` writes a type from `pg_attribute` as in SQL, `int2vector`
//! a list of columns as clients expect it, `parse_ident` splits `schema.table`, and the internal ones check the
//! arguments of the functions that `sql::pg_catalog` turns into queries.

use std::sync::Arc;

use arrow::{
    array::{ListBuilder, StringBuilder},
    datatypes::{DataType, Field},
};
use datafusion::common::Result;
use greylag_protocol::{ErrorCode, MeshError, diagnosis::Condition};

use super::{
    call::{
        Gives,
        Kind::{Integer, List, Text, Texts},
        Scalar, failed, form, scalar,
    },
    elements,
    growth::Growth::{Arguments, Constants},
    type_names::{find_type, write_type},
    written,
};
use crate::error::external;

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
            Ok((0..numbers.len()).map(|row| written(&numbers, row)).collect::<Result<Vec<_>>>()?.join(" "))
        }))
    })),
    scalar!(Constants, "format_type" =>
    form(&[Integer, Integer], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| args.integer(0, row).map(|oid| Ok(write_type(oid, args.integer(1, row).unwrap_or(-1)))))
    })),
];

pub(super) static INTERNAL: [Scalar; 6] = [
    scalar!(Constants, "find_type_oid" => form(&[Text], Gives::Always(DataType::Int64), |args| {
        args.integers(|row| find_written_type(args.text(0, row)?).map(|oid| Ok(i64::from(oid))))
    })),
    // The oid that was found, the name that was looked up, and the catalog's table for such objects.
    scalar!(Constants, "require_oid" => form(&[Integer, Text, Text], Gives::Always(DataType::Int64), |args| {
        args.integers(|row| match args.integer(0, row) {
            Some(oid) => Some(Ok(oid)),
            None => read_unknown_name(args.text(1, row)?, args.text(2, row)?).transpose(),
        })
    })),
    scalar!(Arguments(4), "name_role" => form(&[Integer, Texts], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| Some(Ok(name_role(args.integer(0, row)?, &args.list_texts(1, row)?))))
    })),
    scalar!(Arguments(1), "fold_relation_name" => form(&[Text], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| Some(Ok(fold_relation_name(args.text(0, row)?))))
    })),
    scalar!(Arguments(1), "read_relation_fact" => form(&[Texts], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| read_relation_fact(&args.list_texts(0, row)?).transpose())
    })),
    // A list of privileges, and the kind of object.
    scalar!(Constants, "asks_to_read" => form(&[Text, Text], Gives::Always(DataType::Boolean), |args| {
        args.booleans(|row| Some(asks_to_read(args.text(0, row)?, args.text(1, row)?)))
    })),
];

/// Finds the oid of a type by its name in a text.
pub(crate) fn find_written_type(name: &str) -> Option<u32> {
    find_type(&fold_relation_name(name), name.contains('"'))
}

/// Reads a name that `table` does not have. Digits are an oid, and other names are errors. Most tables of PostgreSQL's
/// own catalog have no oid here, so their names give NULL.
fn read_unknown_name(name: &str, table: &str) -> Result<Option<i64>> {
    if let Ok(oid) = name.parse::<u32>() {
        return Ok(Some(i64::from(oid)));
    }
    let folded = fold_relation_name(name);
    let message = format!("a cast got the name of an object that is not known; `{table}` lists the known ones");
    let error = match table {
        "pg_class" if folded.starts_with("pg_") || folded.starts_with("information_schema.") => return Ok(None),
        "pg_class" => MeshError::new(ErrorCode::UnknownTable, message),
        _ => MeshError::invalid_statement(message).diagnose(Condition::UndefinedObject, None),
    };
    Err(external(error))
}

/// Finds a role's name among texts such as `10 greylag`, each with an oid and a name.
fn name_role(oid: i64, roles: &[Option<&str>]) -> String {
    let prefix = format!("{oid} ");
    let name = roles.iter().flatten().find_map(|role| role.strip_prefix(&prefix));
    name.map_or_else(|| format!("unknown (OID={oid})"), str::to_owned)
}

/// Removes the quotes of a name, and puts what is outside of them in lower case.
fn fold_relation_name(name: &str) -> String {
    let mut folded = String::with_capacity(name.len());
    let mut is_quoted = false;
    let mut letters = name.trim().chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => folded.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => folded.push(letter),
            _ => folded.push(letter.to_ascii_lowercase()),
        }
    }
    folded
}

/// Takes the name or oid that was asked for, the name that was found, and a fact. As in PostgreSQL, an unknown name is
/// an error, and an unknown oid gives NULL.
fn read_relation_fact(answer: &[Option<&str>]) -> Result<Option<String>> {
    match answer {
        [_, Some(_), fact] => Ok(fact.map(str::to_owned)),
        [Some(asked), None, _] if asked.parse::<i64>().is_err() => {
            let message = "a function of the catalog got a table name that is not known; `pg_class` lists the tables";
            Err(external(MeshError::new(ErrorCode::UnknownTable, message)))
        }
        _ => Ok(None),
    }
}

/// Whether a list such as `SELECT, INSERT` has the privilege to read this kind of object. A mesh grants no other.
fn asks_to_read(privileges: &str, kind: &str) -> Result<bool> {
    let known: &[&str] = match kind {
        "database" => &["connect", "create", "temp", "temporary"],
        "schema" => &["usage", "create"],
        "column" => &["select", "insert", "update", "references"],
        _ => &["select", "insert", "update", "references", "delete", "truncate", "trigger", "rule", "maintain"],
    };
    let mut is_asked = false;
    for privilege in privileges.to_ascii_lowercase().split(',').map(str::trim) {
        if !known.contains(&privilege.trim_end_matches(" with grant option")) {
            return failed(format!("a {kind} has no such privilege; write one of {}", known.join(", ")));
        }
        is_asked |= known.first() == Some(&privilege);
    }
    Ok(is_asked)
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_in_sql() {
        assert_eq!(parts("Shop.\"A.b\"\"\".c").ok(), Some(["shop", "A.b\"", "c"].map(str::to_owned).to_vec()));
        assert!(["", "a.", "a b", "'a'"].iter().all(|name| parts(name).is_err()));
    }

    #[test]
    fn the_name_of_a_relation_keeps_its_case_only_in_quotes() {
        assert_eq!(fold_relation_name(" Shop.\"A.b\"\"c\" "), "shop.A.b\"c");
        assert_eq!(fold_relation_name("My-Table"), "my-table");
    }

    #[test]
    fn only_reading_is_granted() {
        let cases = [
            ("SELECT", "table", Some(true)),
            ("insert, select ", "column", Some(true)),
            ("SELECT WITH GRANT OPTION", "table", Some(false)),
            ("create", "schema", Some(false)),
            ("Connect", "database", Some(true)),
            ("select, usage", "table", None),
            ("delete", "column", None),
        ];
        for (privileges, kind, expected) in cases {
            assert_eq!(asks_to_read(privileges, kind).ok(), expected, "{privileges}");
        }
    }
}
