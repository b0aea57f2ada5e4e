//! Snowflake SQL. sqlparser reads it, and a [`Writer`] writes each node of the tree anew, so nothing passes unseen: a
//! construct is exact, approximate with a stated difference, or GL1005.
//!
//! | module | what it translates |
//! |---|---|
//! | `parse` | text to tree, within limits |
//! | `query`, `from`, `table_functions` | clauses, joins and `PIVOT`, `FLATTEN` |
//! | `expressions`, `literals`, `casts`, `names` | operators, constants, types, names and their scopes |
//! | `calls`, `forms`, `special_calls` | functions, most of them by `functions.txt` |

mod calls;
mod casts;
mod differences;
mod expressions;
mod forms;
mod from;
mod literals;
mod names;
mod parse;
mod query;
mod special_calls;
mod sql;
mod table_functions;
mod units;
mod writer;

use greylag_protocol::{
    MeshError, Result,
    dialect::{Approximation, StatementDialect, Translation},
};
use sqlparser::{keywords::Keyword, parser::Parser, tokenizer::Token};

use self::writer::Writer;
use crate::opening::read_first_word;

pub(crate) fn translate(text: &str) -> Result<Translation> {
    let first = read_first_word(StatementDialect::Snowflake, text)?;
    let (tokens, words) = parse::read_tokens(text)?;
    let mut writer = Writer::new(words);
    let sql = match first.as_str() {
        "show" | "desc" | "describe" => match parse::parse_all(tokens, parse_listing)? {
            Listing::Tables => "SHOW TABLES".to_owned(),
            Listing::Columns(table) => format!("DESCRIBE {}", writer.write_table_name(&table)?),
            Listing::Other => return writer.refuse(format_args!("this form of {}", first.to_uppercase())),
        },
        "begin" | "declare" | "execute" | "get" | "list" | "set" | "unset" | "use" => {
            return Err(MeshError::unsupported(format!("{} is not supported", first.to_uppercase())));
        }
        _ => writer.write_query(&*parse::parse_all(tokens, |parser| parser.parse_query())?)?.0,
    };
    if first == "show" || first.starts_with("desc") {
        writer.note(differences::LISTINGS);
    }
    Ok(Translation { sql, approximations: writer.approximations.into_iter().collect() })
}

enum Listing {
    Tables,
    Columns(sqlparser::ast::ObjectName),
    Other,
}

fn parse_listing(parser: &mut Parser<'_>) -> Result<Listing, sqlparser::parser::ParserError> {
    let is_show = parser.parse_keyword(Keyword::SHOW);
    let mut listing = Listing::Other;
    if is_show && parser.parse_keyword(Keyword::TABLES) {
        listing = Listing::Tables;
    } else if !is_show || parser.parse_keyword(Keyword::COLUMNS) {
        parser.expect_one_of_keywords(&[Keyword::DESC, Keyword::DESCRIBE, Keyword::IN, Keyword::FROM])?;
        let _ = parser.parse_one_of_keywords(&[Keyword::TABLE, Keyword::VIEW]);
        listing = Listing::Columns(parser.parse_object_name(false)?);
    }
    // Such as a `LIKE`, which the engine would ignore.
    while !matches!(parser.peek_token_ref().token, Token::EOF | Token::SemiColon) {
        parser.advance_token();
        listing = Listing::Other;
    }
    Ok(listing)
}

/// The names of the functions that have a translation, sorted.
pub fn list_functions() -> Vec<String> {
    let mut names: Vec<String> = forms::list_names().chain(special_calls::NAMES).map(str::to_owned).collect();
    names.extend(casts::list_functions());
    names.sort();
    names.dedup();
    names
}

/// All constructs that are approximate, sorted.
pub fn list_differences() -> Vec<Approximation> {
    let mut all: Vec<Approximation> = forms::list_differences().chain(differences::ALL).collect();
    all.sort();
    all.dedup();
    all
}
