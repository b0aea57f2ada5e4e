//! SQL as far as it is understood without the query engine: the statements and tokens of a text, and the one parser of
//! [`Command`]s. Queries are not parsed here.

mod admin;
mod command;
#[cfg(test)]
mod command_test;
mod copy;
mod cursor;
mod lexemes;
#[cfg(test)]
mod lexemes_test;
mod prepared;
mod setting;
mod tokens;
mod views;
mod words;
pub mod writes;

pub use admin::{AdminCommand, Commented, Listing};
pub use command::{Command, Handler};
pub use copy::CopyFormat;
pub use lexemes::{Lexeme, LexemeKind, split_lexemes};
pub use setting::{DEFAULT_ISOLATION, Isolation, USER_SETTINGS};
pub use tokens::{Placed, Token, Tokens, statements};
