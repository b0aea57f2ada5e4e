//! Types that a statement gives its own parameters, as in `$1::oid[]`. PostgreSQL expects values of exactly these types,
//! and clients encode them accordingly.

use std::collections::BTreeMap;

use greylag_protocol::{
    postgres::{PgType, TYPES},
    sql::{
        Token::{self, Symbol, Word},
        Tokens,
    },
};

/// Words that continue the name of a type, as in `double precision` and `timestamp(3) with time zone`.
const LATER_WORDS: [&str; 6] = ["precision", "time", "varying", "with", "without", "zone"];
/// The most bits of a `float(n)` that is a `real`.
const REAL_BITS_MAX: u32 = 24;

/// Oids of the types by the parameters' numbers, from 1. The first use of a parameter decides, so a later cast only
/// converts its value. Types that are not known here are left out.
pub(super) fn casts(sql: &str) -> BTreeMap<usize, u32> {
    if !sql.contains("::") && !sql.as_bytes().windows(4).any(|word| word.eq_ignore_ascii_case(b"cast")) {
        return BTreeMap::new();
    }
    let tokens: Vec<Token> = Tokens::of(sql).map(|(token, ..)| token).collect();
    let mut first_uses = BTreeMap::new();
    for (number, oid) in (0..tokens.len()).filter_map(|at| read_use(&tokens[at..])) {
        first_uses.entry(number).or_insert(oid);
    }
    first_uses.into_iter().filter_map(|(number, oid)| Some((number, oid?))).collect()
}

/// Reads `$1`, `$1::type` or `CAST($1 AS type)` at the start of the tokens.
fn read_use(tokens: &[Token]) -> Option<(usize, Option<u32>)> {
    let (number, oid) = match tokens {
        [Symbol('$'), Word(number), Symbol(':'), Symbol(':'), written @ ..] => (number, read_type(written)),
        [cast, Symbol('('), Symbol('$'), Word(number), link, written @ ..] if cast.is("cast") && link.is("as") => {
            (number, read_type(written))
        }
        // `$1 IS NULL` tells no type.
        [Symbol('$'), Word(number), next, ..] if !next.is("is") => (number, None),
        _ => return None,
    };
    Some((number.parse().ok()?, oid))
}

fn read_type(tokens: &[Token]) -> Option<u32> {
    let (Word(first), mut rest) = tokens.split_first()? else { return None };
    let mut words = vec![first.strip_prefix("pg_catalog.").unwrap_or(first)];
    let mut precision = None;
    loop {
        rest = match rest {
            [Word(word), after @ ..] if LATER_WORDS.contains(&word.as_str()) => {
                words.push(word);
                after
            }
            [Symbol('('), Word(digits), Symbol(')'), after @ ..]
            | [Symbol('('), Word(digits), Symbol(','), Word(_), Symbol(')'), after @ ..] => {
                precision = digits.parse().ok();
                after
            }
            _ => break,
        };
    }
    let known = find_type(&words.join(" "), precision)?;
    let is_array = rest.first().is_some_and(|next| *next == Symbol('[') || next.is("array"));
    Some(if is_array { known.array_oid } else { known.oid })
}

fn find_type(name: &str, precision: Option<u32>) -> Option<&'static PgType> {
    let name = match (name, precision) {
        ("char", _) => "character",
        ("dec" | "decimal", _) => "numeric",
        ("float", Some(..=REAL_BITS_MAX)) => "real",
        ("float", _) => "double precision",
        ("int", _) => "integer",
        _ => name,
    };
    TYPES.iter().copied().find(|known| known.name == name || known.sql_name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_casts_of_parameters_count() {
        let sql = "SELECT $1::oid[], $2 :: pg_catalog.uuid, $3::strange, '$4::int4', 5::int4, $6::int4, $7, $6::text";
        assert_eq!(casts(sql), [(1, 1028), (2, 2950), (6, 23)].into());
    }
}
