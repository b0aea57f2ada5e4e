//! Protects a sub-query from the account's search path, which must apply because views and functions depend on it.
//!
//! The path hides a built-in object if it puts `pg_catalog` after another schema, or offers a closer overload such as
//! `=(varchar, varchar)`. Only then are the sub-query's names qualified, so that others stay readable in server logs:
//!
//! ```text
//! SELECT max("a") FROM "s"."t" WHERE "b" IN (1, 2)
//! SELECT pg_catalog.max("a") FROM "s"."t" WHERE "b" OPERATOR(pg_catalog.=) ANY (ARRAY[1, 2])
//! ```
//!
//! This is no parser. It relies on the push-down's writer, which quotes every column, puts a blank after an operator,
//! and parenthesises operands.

use greylag_protocol::sql::Lexeme;

use super::quoting::literal;

const OPERATORS: [&str; 14] = ["=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "/", "%", "||", "~~", "!~~"];
const FUNCTIONS: [&str; 9] = ["count", "sum", "min", "max", "avg", "bool_and", "bool_or", "convert_to", "decode"];
/// The other types that are written are key words.
const TYPES: [&str; 5] = ["date", "timestamptz", "tid", "text", "uuid"];
/// Objects with lower oids come with the server.
const USER_OID_MIN: u32 = 16_384;

/// SQL for whether the search path may hide one of these. Overloads for a type of their own hide nothing.
pub(super) fn detection_sql() -> String {
    let operators = OPERATORS.map(literal).join(", ");
    let functions = FUNCTIONS.map(literal).join(", ");
    qualify_names(&format!(
        "SELECT (pg_catalog.current_schemas(true))[1] <> 'pg_catalog' OR EXISTS (SELECT FROM ( \
            SELECT ARRAY[oprleft, oprright] FROM pg_catalog.pg_operator \
            WHERE oid >= {USER_OID_MIN} AND oprname IN ({operators}) AND pg_catalog.pg_operator_is_visible(oid) \
            UNION ALL SELECT proargtypes::pg_catalog.oid[] FROM pg_catalog.pg_proc \
            WHERE oid >= {USER_OID_MIN} AND proname IN ({functions}) AND pg_catalog.pg_function_is_visible(oid)) o(types) \
         WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_type t \
            WHERE t.oid = ANY (o.types) AND t.oid >= {USER_OID_MIN} AND t.typtype NOT IN ('d', 'e')))"
    ))
}

pub(super) fn qualify_names(sql: &str) -> String {
    let tokens = split_tokens(sql);
    let mut out = String::new();
    // What closes each open parenthesis.
    let mut closers = Vec::new();
    let mut rest = tokens.as_slice();
    loop {
        rest = match rest {
            [] => return out,
            ["NOT", " ", "IN", " ", "(", after @ ..] => open_list("<>) ALL", after, &mut out, &mut closers),
            ["IN", " ", "(", after @ ..] => open_list("=) ANY", after, &mut out, &mut closers),
            ["NOT", " ", "LIKE", after @ ..] => {
                out.push_str("OPERATOR(pg_catalog.!~~)");
                after
            }
            [token, after @ ..] => {
                let is_name = (FUNCTIONS.contains(token) && after.first() == Some(&"("))
                    || TYPES.iter().any(|name| name.eq_ignore_ascii_case(token))
                    || (*token == "\"C\"" && out.ends_with("COLLATE "));
                match *token {
                    "(" => {
                        closers.push(")");
                        out.push('(');
                    }
                    ")" => out.push_str(closers.pop().unwrap_or(")")),
                    "LIKE" => out.push_str("OPERATOR(pg_catalog.~~)"),
                    "*" if out.ends_with("SELECT ") => out.push('*'),
                    _ if out.ends_with('.') => out.push_str(token),
                    _ if is_name => out.extend(["pg_catalog.", *token]),
                    _ if OPERATORS.contains(token) && after.first() == Some(&" ") => {
                        out.extend(["OPERATOR(pg_catalog.", *token, ")"]);
                    }
                    _ => out.push_str(token),
                }
                after
            }
        };
    }
}

/// Replaces `IN (`, and returns the tokens that are still to be written.
fn open_list<'a>(test: &str, tokens: &'a [&'a str], out: &mut String, closers: &mut Vec<&str>) -> &'a [&'a str] {
    out.extend(["OPERATOR(pg_catalog.", test, " ("]);
    let plain = tokens.iter().take_while(|token| matches!(**token, "," | " ") || token.ends_with('\'')).count();
    match tokens.split_at(plain) {
        (_, ["SELECT", ..]) => closers.push(")"),
        // `ARRAY['a']` would be of text; an array literal takes the type of the column, as the list does.
        (texts, [")", after @ ..]) => {
            let elements: Vec<String> = texts.iter().filter_map(|token| quote_element(token)).collect();
            out.extend([literal(&format!("{{{}}}", elements.join(","))).as_str(), ")"]);
            return after;
        }
        _ => {
            out.push_str("ARRAY[");
            closers.push("])");
        }
    }
    tokens
}

/// A string literal as an element of an array literal. Both `E'..'` and an element double their backslashes.
fn quote_element(token: &str) -> Option<String> {
    let text = token.trim_start_matches('E').strip_prefix('\'')?.strip_suffix('\'')?;
    Some(format!("\"{}\"", text.replace("''", "'").replace('"', "\\\"")))
}

/// Splits into lexemes, but keeps the characters of an operator together.
fn split_tokens(mut sql: &str) -> Vec<&str> {
    let is_operator = |letter: char| "=<>+-*/%|~!".contains(letter);
    let mut tokens = Vec::new();
    while let Some(lexeme) = Lexeme::read(sql) {
        let operator_length = sql.find(|letter| !is_operator(letter)).unwrap_or(sql.len());
        let (token, rest) = sql.split_at(lexeme.text.len().max(operator_length));
        tokens.push(token);
        sql = rest;
    }
    tokens
}
