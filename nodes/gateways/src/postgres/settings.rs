//! A connection's settings: PostgreSQL's own, as far as clients set them, and the mesh's options and claims
//! (`greylag.delivery`, `greylag.agent_id`).
//!
//! INVARIANT: a setting that would change results is accepted only if it has its effect, or asks for what happens
//! anyway.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_client::session_options::{OptionFault, OptionValue};
use greylag_protocol::{
    MeshError, Result,
    claims::Choice,
    postgres::SETTINGS,
    principal::Principal,
    sql::{DEFAULT_ISOLATION, Isolation, USER_SETTINGS},
    statement::SessionOptions,
};

use crate::session;

/// Prefix of the mesh's own settings.
pub(super) const OWN: &str = "greylag.";
/// Settings that clients are told of when they connect and when they change, as they write them.
const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];
/// The settings that keep a session, and one transaction, from writing.
pub(super) const DEFAULT_READ_ONLY: &str = "default_transaction_read_only";
pub(super) const READ_ONLY: &str = "transaction_read_only";
/// Values longer than this are refused, bytes.
const VALUE_BYTES_MAX: usize = 4 << 10;
/// Settings that one connection can have.
const SETTINGS_MAX: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Settings {
    /// Those of the start-up message, to which `RESET` returns.
    initial: Arc<BTreeMap<String, String>>,
    /// Those that differ from their defaults, by their names in lower case.
    changed: BTreeMap<String, String>,
    pub(super) options: SessionOptions,
    /// The person as whom a tool runs its statements.
    user: Option<String>,
    pub(super) is_user_refused: bool,
    /// Whether the mesh has a writable source. Otherwise every transaction is read-only.
    pub(super) accepts_writes: bool,
}

/// The settings to which a rollback returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Restorable {
    time_zone: Option<String>,
    user: Option<String>,
    is_user_refused: bool,
}

impl Settings {
    /// From the parameters of a start-up message.
    pub(super) fn of(parameters: &BTreeMap<String, String>, principal: &Principal) -> Result<Self> {
        let mut settings = Self::default();
        settings.changed.insert("session_authorization".into(), principal.id.clone());
        if principal.is_admin() {
            settings.changed.insert("is_superuser".into(), "on".into());
        }
        let named = parameters
            .iter()
            .filter(|(name, _)| !["user", "database", "options", "replication"].contains(&name.as_str()));
        let named = named.map(|(name, value)| (name.clone(), value.clone()));
        let chosen = parameters.get("options").map(|options| in_options(options)).transpose()?.unwrap_or_default();
        let all = named.chain(chosen).map(|(name, value)| (name_option(&name.to_lowercase()).to_owned(), value));
        // Extensions of the protocol, none of which is offered.
        let initial: BTreeMap<String, String> = all.filter(|(name, _)| !name.starts_with("_pq_.")).collect();
        for (name, value) in &initial {
            settings.set(name, Some(value.clone()))?;
        }
        settings.initial = Arc::new(initial);
        Ok(settings)
    }

    /// Changes a setting, or resets it. GL6002 for an unknown one, GL1005 for a value that is not offered.
    pub(super) fn set(&mut self, name: &str, value: Option<String>) -> Result<()> {
        if value.as_ref().is_some_and(|value| value.len() > VALUE_BYTES_MAX) || self.changed.len() >= SETTINGS_MAX {
            return Err(MeshError::invalid_resource(format!(
                "`{name}`: the value is too long, or there are too many settings"
            )));
        }
        if USER_SETTINGS.contains(&name) {
            return self.set_user(name, value);
        }
        let (given, name) = (name, name_option(name));
        let value = value.or_else(|| self.initial.get(name).cloned());
        if let Some(own) = name.strip_prefix(OWN) {
            if !session::CLAIMS.contains(&own) {
                let value = value.map_or(OptionValue::Unset, OptionValue::Text);
                return session::set(&mut self.options, name, &value).map_err(|fault| match fault {
                    OptionFault::Name => unknown(name),
                    OptionFault::Value => MeshError::invalid_resource(format!("invalid value for `{given}`")),
                });
            }
        } else if name == "statement_timeout" {
            self.options.timeout = value.as_deref().map(duration).transpose()?.flatten();
        } else if !name.contains('.') {
            if !SETTINGS.iter().any(|(known, _)| *known == name) {
                return Err(unknown(name));
            }
            if let Some(value) = value.as_ref().filter(|value| !is_offered(name, value)) {
                let message = format!("`{name}` = `{value}`: only `{}`", self.get(name)?);
                return Err(MeshError::unsupported(format!("{message} is supported")));
            }
            let kept = [
                "application_name",
                "extra_float_digits",
                "client_min_messages",
                DEFAULT_ISOLATION,
                DEFAULT_READ_ONLY,
                READ_ONLY,
            ];
            if !kept.contains(&name) {
                return Ok(());
            }
        }
        match value {
            Some(value) => self.changed.insert(name.to_owned(), value),
            None => self.changed.remove(name),
        };
        Ok(())
    }

    /// A user of the start-up message stays, so that a tool can let its people write statements.
    fn set_user(&mut self, name: &str, value: Option<String>) -> Result<()> {
        let user = value.filter(|user| name != "role" || user != "none");
        if !self.has_fixed_user() {
            self.user = user;
            self.is_user_refused = false;
        } else if user.is_some() && user != self.user {
            return Err(MeshError::denied("this connection was opened for one user, who cannot be changed"));
        }
        Ok(())
    }

    pub(super) fn has_fixed_user(&self) -> bool {
        USER_SETTINGS.iter().any(|name| self.initial.contains_key(*name))
    }

    /// GL2003 after a refused change of the user. The statements of a tool that has ignored that error must not run
    /// with the rights of the user before.
    pub(super) fn get_user(&self) -> Result<Option<String>> {
        if self.is_user_refused {
            return Err(MeshError::denied("the last change of the user was refused: run `SET ROLE` or `RESET ROLE`"));
        }
        Ok(self.user.clone())
    }

    pub(super) fn save(&self) -> Restorable {
        Restorable {
            time_zone: self.options.time_zone.clone(),
            user: self.user.clone(),
            is_user_refused: self.is_user_refused,
        }
    }

    pub(super) fn restore(&mut self, saved: Restorable) {
        self.options.time_zone = saved.time_zone;
        self.user = saved.user;
        self.is_user_refused = saved.is_user_refused;
    }

    /// As in PostgreSQL, the user is not reset with the other settings.
    pub(super) fn reset(&mut self) {
        self.changed.retain(|name, _| ["session_authorization", "is_superuser"].contains(&name.as_str()));
        self.options = SessionOptions::default();
        for name in Arc::clone(&self.initial).keys() {
            // They have been accepted before.
            let _ = self.set(name, None);
        }
    }

    /// Those that differ from their defaults and are no options of the mesh.
    pub(super) fn list_changed(&self) -> Vec<(String, String)> {
        let timeout = ("statement_timeout".to_owned(), self.get("statement_timeout").unwrap_or_default());
        let role = self.user.clone().map(|user| ("role".to_owned(), user));
        let mut changed = self.changed.clone();
        changed
            .extend([DEFAULT_READ_ONLY, READ_ONLY].map(|name| (name.to_owned(), self.get(name).unwrap_or_default())));
        changed.into_iter().chain([timeout]).chain(role).collect()
    }

    /// The value of a setting. GL6002 for an unknown one.
    pub(super) fn get(&self, name: &str) -> Result<String> {
        if name == "statement_timeout" {
            return Ok(self.options.timeout.map_or("0".to_owned(), |timeout| format!("{}ms", timeout.as_millis())));
        }
        match (name, &self.user) {
            (_, Some(user)) if USER_SETTINGS.contains(&name) => return Ok(user.clone()),
            ("role" | "greylag.user", None) => return Ok("none".to_owned()),
            _ => {}
        }
        if name == DEFAULT_READ_ONLY || name == READ_ONLY {
            let is_on = if name == READ_ONLY { self.is_read_only() } else { self.find_switch(name) == Some(true) };
            return Ok(if is_on || !self.accepts_writes { "on" } else { "off" }.to_owned());
        }
        let name = name_option(name);
        if let Some(changed) = self.changed.get(name) {
            return Ok(changed.clone());
        }
        if let Some(option) = session::shown(&self.options, name) {
            return Ok(option);
        }
        let known = SETTINGS.iter().find(|(known, _)| *known == name);
        known.map(|(_, value)| (*value).to_owned()).ok_or_else(|| unknown(name))
    }

    /// Whether the client has asked for a transaction that cannot write.
    pub(super) fn is_read_only(&self) -> bool {
        self.find_switch(READ_ONLY).or_else(|| self.find_switch(DEFAULT_READ_ONLY)).unwrap_or(false)
    }

    /// Forgets the mode of the transaction that has ended.
    pub(super) fn end_mode(&mut self) {
        self.changed.remove(READ_ONLY);
    }

    /// A value that does not clearly switch a setting off switches it on.
    fn find_switch(&self, name: &str) -> Option<bool> {
        let value = self.changed.get(name)?.trim_matches('\'').to_lowercase();
        Some(!["off", "false", "no", "0"].contains(&value.as_str()))
    }

    pub(super) fn get_default_isolation(&self) -> Isolation {
        let is_repeatable =
            self.changed.get(DEFAULT_ISOLATION).is_some_and(|level| level.to_lowercase().contains("repeatable"));
        if is_repeatable { Isolation::RepeatableRead } else { Isolation::ReadCommitted }
    }

    /// Name and value of the settings that the client is told of.
    pub(super) fn reported(&self) -> impl Iterator<Item = (String, String)> {
        REPORTED.iter().map(|name| ((*name).to_owned(), self.get(&name.to_lowercase()).unwrap_or_default()))
    }

    /// The client's claims about itself, and the person it acts for.
    pub(super) fn choice(&self) -> Result<Choice> {
        session::choice(|name| Ok(self.changed.get(&format!("{OWN}{name}")).map(String::as_str)))
    }
}

/// Two of PostgreSQL's settings are options of the mesh.
fn name_option(name: &str) -> &str {
    match name {
        "search_path" => "greylag.search_path",
        "timezone" => "greylag.time_zone",
        other => other,
    }
}

/// Whether results are as the setting asks.
fn is_offered(name: &str, value: &str) -> bool {
    // asyncpg sends quotes.
    let value = value.trim_matches('\'').to_lowercase();
    let one_of = |values: &[&str]| values.contains(&value.as_str());
    match name {
        "client_encoding" => one_of(&["utf8", "utf-8", "unicode", "sql_ascii"]),
        "datestyle" => value.starts_with("iso") && !value.contains("dmy"),
        "intervalstyle" => value == "postgres",
        "bytea_output" => value == "hex",
        "standard_conforming_strings" | "integer_datetimes" => one_of(&["on", "true", "yes", "1"]),
        DEFAULT_ISOLATION => one_of(&["read committed", "read uncommitted", "repeatable read"]),
        "transaction_isolation" => one_of(&["read committed", "read uncommitted"]),
        "server_version" | "server_version_num" | "server_encoding" | "is_superuser" => false,
        _ => true,
    }
}

/// The settings in `options=-c name=value --name=value`; a backslash escapes a blank.
fn in_options(options: &str) -> Result<Vec<(String, String)>> {
    let (mut words, mut word, mut characters) = (Vec::new(), String::new(), options.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            blank if blank.is_whitespace() => words.push(std::mem::take(&mut word)),
            other => word.push(other),
        }
    }
    words.push(word);
    let mut settings = Vec::new();
    let mut words = words.into_iter().filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        let pair = match word.as_str() {
            "-c" => words.next().unwrap_or_default(),
            other => match other.strip_prefix("--").or_else(|| other.strip_prefix("-c")) {
                Some(pair) => pair.to_owned(),
                None => {
                    return Err(MeshError::invalid_resource(format!("`options`: `{other}` is not `-c name=value`")));
                }
            },
        };
        match pair.split_once('=') {
            Some((name, value)) => settings.push((name.replace('-', "_"), value.to_owned())),
            None => return Err(MeshError::invalid_resource(format!("`options`: `{pair}` is not `name=value`"))),
        }
    }
    Ok(settings)
}

/// A time in milliseconds, or with a unit: `5s`, `1min`. `None` for 0: no limit of the client's own.
fn duration(text: &str) -> Result<Option<Duration>> {
    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let unit = match text[digits..].trim() {
        "" | "ms" => Some(1),
        "s" => Some(1_000),
        "min" => Some(60_000),
        "h" => Some(3_600_000),
        _ => None,
    };
    let millis = text[..digits].parse::<u64>().ok().zip(unit).and_then(|(number, unit)| number.checked_mul(unit));
    let millis = millis.ok_or_else(|| {
        MeshError::invalid_resource(format!("`statement_timeout`: `{text}` is not a time such as `5s`"))
    })?;
    Ok((millis > 0).then(|| Duration::from_millis(millis)))
}

fn unknown(name: &str) -> MeshError {
    MeshError::invalid_resource(format!("unknown setting `{name}`"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{ErrorCode, principal::PrincipalKind};

    use super::*;

    fn started(parameters: &[(&str, &str)]) -> Result<Settings> {
        let ada =
            Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec![], attributes: Default::default() };
        let parameters = parameters.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        Settings::of(&parameters.collect(), &ada)
    }

    #[test]
    fn drivers_can_start_with_what_they_send() {
        let jdbc = [
            ("user", "x"),
            ("database", "greylag"),
            ("client_encoding", "UTF8"),
            ("DateStyle", "ISO"),
            ("TimeZone", "Europe/Paris"),
            ("extra_float_digits", "2"),
        ];
        let settings = started(&jdbc).unwrap();
        let reported: BTreeMap<_, _> = settings.reported().collect();
        assert_eq!(
            (reported["TimeZone"].as_str(), reported["session_authorization"].as_str()),
            ("Europe/Paris", "ada")
        );
        assert_eq!(reported.len(), REPORTED.len());
    }

    #[test]
    fn agents_name_themselves_in_parameters_and_options() {
        let settings =
            started(&[("options", "-c greylag.agent_id=a\\ 1 --greylag.priority=low -cstatement_timeout=5s")]).unwrap();
        let claims = settings.choice().unwrap().claims;
        assert_eq!((claims.agent_id.as_deref(), claims.priority.map(|p| p.as_str())), (Some("a 1"), Some("low")));
        assert_eq!(settings.options.timeout, Some(Duration::from_secs(5)));
        let direct = started(&[("greylag.agent_id", "b"), ("greylag.batch_rows", "7")]).unwrap();
        assert_eq!((direct.choice().unwrap().claims.agent_id.as_deref(), direct.options.batch_rows), (Some("b"), 7));
        for wrong in ["-x", "-c statement_timeout", "-c nothing=1", "-c statement_timeout=soon", "-c greylag.speed=1"] {
            assert_eq!(started(&[("options", wrong)]).err().unwrap().code, ErrorCode::InvalidResource, "{wrong}");
        }
    }

    #[test]
    fn what_would_change_results_is_refused() {
        let mut settings = started(&[]).unwrap();
        for (name, value) in [("datestyle", "German"), ("bytea_output", "escape")] {
            assert_eq!(settings.set(name, Some(value.into())).unwrap_err().code, ErrorCode::Unsupported, "{name}");
        }
        settings.set("timezone", Some("utc".into())).unwrap();
        settings.set("search_path", Some("\"$user\", shop".into())).unwrap();
        assert_eq!(settings.get("search_path").unwrap(), "shop");
        settings.set("application_name", Some("x".into())).unwrap();
        assert_eq!(settings.get("application_name").unwrap(), "x");
        settings.reset();
        assert_eq!(settings.get("application_name").unwrap(), "");
        assert!(settings.get("nothing").is_err());
    }
}
