//! Server settings, as statements. Those of a URL's `options` are not sent at start-up as libpq does, because poolers
//! refuse or drop them there.

use greylag_protocol::{Result, name::quote_identifier};

use super::{quoting::literal, url::refuse_parameter};

/// Assignments such as `"work_mem" = '8MB'`, in order.
#[derive(Default)]
pub(super) struct Settings(Vec<String>);

impl Settings {
    /// Reads `-c name=value` and `--name=value`.
    pub(super) fn parse(options: &str) -> Result<Self> {
        let mut settings = Self::default();
        let mut words = split_words(options).into_iter();
        while let Some(word) = words.next() {
            let assignment = match word.as_str() {
                "-c" => words.next(),
                word => word.strip_prefix("-c").or_else(|| word.strip_prefix("--")).map(str::to_owned),
            };
            let Some((name, value)) = assignment.as_deref().and_then(|assignment| assignment.split_once('=')) else {
                return Err(refuse_parameter("options", "supports only `-c name=value` and `--name=value`"));
            };
            match name.to_ascii_lowercase().replace('-', "_").as_str() {
                "client_encoding" if value.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                name @ ("client_encoding" | "transaction_isolation" | "transaction_read_only") => {
                    return Err(refuse_parameter("options", &format!("cannot set `{name}`")));
                }
                name => settings.add(name, value),
            }
        }
        Ok(settings)
    }

    pub(super) fn add(&mut self, name: &str, value: &str) {
        let value = match name {
            // `SET` would take one literal for one name.
            "search_path" | "temp_tablespaces" => quote_names(value),
            _ => literal(value),
        };
        self.0.push(format!("{} = {value}", quote_identifier(name)));
    }

    pub(super) fn add_all(&mut self, others: &Self) {
        self.0.extend_from_slice(&others.0);
    }

    /// Statements that each end with `;`. `scope` is `LOCAL` or `SESSION`.
    pub(super) fn to_sql(&self, scope: &str) -> String {
        self.0.iter().map(|assignment| format!("SET {scope} {assignment};")).collect()
    }
}

/// Splits at white space; a backslash escapes the next character.
fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => word.extend(letters.next()),
            _ if letter.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(letter),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

/// `App, "My,App"` becomes `'app', 'My,App'`.
fn quote_names(list: &str) -> String {
    let mut is_quoted = false;
    let names = list.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    });
    let names = names.map(str::trim).map(|name| match name.strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
        Some(quoted) => literal(&quoted.replace("\"\"", "\"")),
        None => literal(&name.to_ascii_lowercase()),
    });
    names.collect::<Vec<_>>().join(", ")
}
