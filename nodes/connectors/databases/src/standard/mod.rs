//! What the connectors share whose sources take standard SQL and return Arrow: ADBC drivers and Flight SQL servers.

pub(crate) mod catalog;
pub(crate) mod dialect;
pub(crate) mod marks;
pub(crate) mod rows;
pub(crate) mod sql;
pub(crate) mod system;
mod texts;

use greylag_connectors_base::{errors::shortened, options::OptionReader};
use greylag_ports::edge::{Options, SECRET_OPTIONS};
use greylag_protocol::Result;

pub(crate) const OPTIONS: [&str; 7] = ["user", "password", "token", "catalog", "schemas", "quote", "connections_max"];

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub catalog: Option<String>,
    /// Empty for all.
    pub schemas: Vec<String>,
    /// Around names.
    pub quote: char,
    pub connections_max: usize,
}

impl Settings {
    pub(crate) fn parse(reader: &OptionReader<'_>) -> Result<Self> {
        let schemas = reader.text("schemas").into_iter().flat_map(|list| list.split(','));
        Ok(Self {
            catalog: reader.text("catalog").map(str::to_owned),
            schemas: schemas.map(|name| name.trim().to_owned()).collect(),
            quote: if reader.choice("quote", &["double", "backtick"])? == "double" { '"' } else { '`' },
            connections_max: reader.number("connections_max", 16, 1..=256)?,
        })
    }
}

/// The first line of another system's message, without the source's credentials.
pub(crate) fn redact_message(message: &str, options: &Options) -> String {
    let in_url = options.get("url").and_then(|url| url.rsplit_once('@')?.0.rsplit(':').next());
    let secrets = SECRET_OPTIONS.iter().filter_map(|key| options.get(*key).map(String::as_str)).chain(in_url);
    let secrets = secrets.chain(options.get("url").into_iter().flat_map(|url| list_password_words(url)));
    shortened(
        &secrets
            .filter(|secret| !secret.is_empty())
            .fold(message.to_owned(), |text, secret| text.replace(secret, "***")),
    )
}

/// Returns the words of the password in a list of keys and values. A driver that stumbles over a blank in it quotes one.
fn list_password_words(url: &str) -> Vec<&str> {
    let lower = url.to_ascii_lowercase();
    let start = ["password=", "pwd="].iter().find_map(|key| Some(lower.find(key)? + key.len()));
    let rest = start.and_then(|start| url[start..].split([';', '&']).next()).unwrap_or_default();
    let mut words = rest.split_whitespace().map(|word| word.trim_matches(['\'', '{', '}']));
    words.next().into_iter().chain(words.take_while(|word| !word.contains('='))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_word_of_a_password_stays_in_a_message() {
        for url in ["host=db password=wild goose user=reader", "Server=db;Pwd={wild goose};Uid=reader"] {
            let options = [("url".to_owned(), url.to_owned())].into();
            assert_eq!(redact_message("reader: wild, then goose", &options), "reader: ***, then ***");
        }
    }
}
