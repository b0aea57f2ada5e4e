//! Converts between the oids and the names of PostgreSQL's built-in types. Statements about the catalog also name
//! types that no result has, such as `trigger`, so this knows more types than `pg_type` lists.

use std::sync::LazyLock;

use greylag_protocol::postgres::{ColumnType, TYPES, precision_and_scale, type_with};

/// Each line has a type's oid, the oid of its arrays or 0, its name in `pg_type`, and its name in SQL.
const OTHER_TYPES: &str = include_str!("other_types.txt");
/// The most bits of a `float(n)` that is a `real`.
const REAL_BITS: u32 = 24;

struct NamedType {
    oid: u32,
    array_oid: u32,
    name: &'static str,
    sql_name: &'static str,
}

static NAMED_TYPES: LazyLock<Vec<NamedType>> = LazyLock::new(|| {
    let listed =
        TYPES.iter().map(|of| NamedType { oid: of.oid, array_oid: of.array_oid, name: of.name, sql_name: of.sql_name });
    listed.chain(OTHER_TYPES.lines().filter_map(read_line)).collect()
});

fn read_line(line: &'static str) -> Option<NamedType> {
    let mut words = line.splitn(4, ' ');
    let oid = words.next()?.parse().ok()?;
    let array_oid = words.next()?.parse().ok()?;
    Some(NamedType { oid, array_oid, name: words.next()?, sql_name: words.next()? })
}

/// Finds the oid of a type as a statement writes it, such as `int[]` or `varchar(3)`. The name is folded already.
pub(super) fn find_type(folded: &str, is_quoted: bool) -> Option<u32> {
    let own = folded.trim_start_matches("pg_catalog.");
    let element = own.split_once('[').map(|(element, _)| element).or_else(|| own.strip_prefix('_'));
    let written = element.unwrap_or(own);
    let outside_brackets = written.split(['(', ')']).step_by(2);
    let name = outside_brackets.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
    let precision = written.split(['(', ')']).nth(1).and_then(|digits| digits.trim().parse::<u32>().ok());
    let name = match name.as_str() {
        quoted if is_quoted => quoted,
        "char" => "bpchar",
        "dec" | "decimal" => "numeric",
        "float" if precision.is_some_and(|bits| bits <= REAL_BITS) => "float4",
        "float" => "float8",
        "int" => "int4",
        other => NAMED_TYPES.iter().find(|known| known.sql_name == other).map_or(other, |known| known.name),
    };
    let found = NAMED_TYPES.iter().find(|known| known.name == name)?;
    let oid = if element.is_some() { found.array_oid } else { found.oid };
    (oid != 0).then_some(oid)
}

/// Writes a type as `format_type` does.
pub(crate) fn write_type(oid: i64, modifier: i64) -> String {
    let oid = u32::try_from(oid).unwrap_or_default();
    if oid == 0 {
        return "-".to_owned();
    }
    let Some(of) = NAMED_TYPES.iter().find(|known| known.oid == oid || known.array_oid == oid) else {
        return "???".to_owned();
    };
    let brackets = if of.oid == oid { "" } else { "[]" };
    if of.name.starts_with("time") && modifier >= 0 {
        return of.sql_name.replacen(' ', &format!("({modifier}) "), 1) + brackets;
    }
    let limits = write_limits(of, i32::try_from(modifier).unwrap_or(-1)).unwrap_or_default();
    format!("{}{limits}{brackets}", of.sql_name)
}

fn write_limits(of: &NamedType, modifier: i32) -> Option<String> {
    let length = match of.name {
        "numeric" => return precision_and_scale(modifier).map(|(precision, scale)| format!("({precision},{scale})")),
        "bit" | "varbit" if modifier >= 0 => modifier,
        _ => ColumnType { of: type_with(of.oid)?, is_array: false, modifier }.characters_max()?,
    };
    Some(format!("({length})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_is_found_by_the_name_that_it_is_written_with() {
        assert_eq!(NAMED_TYPES.len(), TYPES.len() + OTHER_TYPES.lines().count());
        for oid in NAMED_TYPES.iter().flat_map(|of| [of.oid, of.array_oid]).filter(|oid| *oid != 0) {
            let name = write_type(oid.into(), -1);
            assert_eq!(find_type(&name.replace('"', ""), name.contains('"')), Some(oid), "{name}");
        }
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
            assert_eq!(write_type(oid, modifier), expected);
        }
    }
}
