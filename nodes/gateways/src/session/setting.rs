//! `SET greylag.option = value`, `RESET greylag.option`, `SHOW greylag.option`: session options through SQL. The
//! gateway handles these statements itself; all others go to the coordinator.

use greylag_client::session_options::{OptionFault, OptionValue};
use greylag_protocol::{
    MeshError, Result,
    dialect::StatementDialect,
    sql::{Command, Handler},
    statement::SessionOptions,
};

use super::{listed, set, shown};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Setting {
    /// `None` resets the option to its default.
    Set {
        name: String,
        value: OptionValue,
    },
    Show {
        name: String,
    },
}

impl Setting {
    /// Parses a setting. `None` for any other statement; GL1001 if it starts like a setting but is invalid.
    pub(crate) fn parse(sql: &str) -> Result<Option<Self>> {
        Ok(match Command::parse(sql, Handler::Session)? {
            Some(Command::Set { name, value } | Command::SetLocal { name, value }) => {
                Some(Self::Set { name, value: value.map_or(OptionValue::Unset, OptionValue::Text) })
            }
            Some(Command::Show(name)) => Some(Self::Show { name }),
            _ => None,
        })
    }

    /// The options after this change. GL6002 for an unknown name or an invalid value.
    pub(crate) fn apply(&self, options: &SessionOptions) -> Result<SessionOptions> {
        let mut changed = options.clone();
        if let Self::Set { name, value } = self {
            set(&mut changed, name, value).map_err(|fault| match fault {
                OptionFault::Name => unknown(name),
                OptionFault::Value => MeshError::invalid_resource(format!("invalid value for `{name}`")),
            })?;
        }
        Ok(changed)
    }

    /// The query that implements `SHOW`. GL6002 for an unknown option.
    pub(crate) fn question(&self, options: &SessionOptions) -> Result<Option<String>> {
        let Self::Show { name } = self else { return Ok(None) };
        let value = shown(options, name).ok_or_else(|| unknown(name))?;
        let value = if options.dialect == StatementDialect::Snowflake { value.replace('\\', "\\\\") } else { value };
        Ok(Some(format!("SELECT '{}' AS \"{name}\"", value.replace('\'', "''"))))
    }
}

fn unknown(name: &str) -> MeshError {
    let known: Vec<String> = listed(&SessionOptions::default()).into_keys().collect();
    MeshError::invalid_resource(format!("unknown option `{name}`: expected one of {}", known.join(", ")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{ErrorCode, statement::Delivery};

    use super::*;

    #[test]
    fn settings_are_read_however_they_are_written() {
        let spooled = Setting::Set { name: "greylag.delivery".into(), value: OptionValue::Text("spooled".into()) };
        for sql in [
            "SET greylag.delivery = 'spooled'",
            "set GREYLAG.delivery='spooled';",
            " Set Session greylag.delivery TO spooled ; ",
            "/* a comment */ SET greylag.delivery = spooled -- another",
        ] {
            assert_eq!(Setting::parse(sql).unwrap().as_ref(), Some(&spooled), "{sql}");
        }
        let options = spooled.apply(&SessionOptions::default()).unwrap();
        assert_eq!(options.delivery, Delivery::Spooled);
        for sql in ["RESET greylag.delivery", "SET greylag.delivery = DEFAULT"] {
            let reset = Setting::parse(sql).unwrap().unwrap();
            assert_eq!(reset.apply(&options).unwrap(), SessionOptions::default(), "{sql}");
        }
        let show = Setting::parse("SHOW greylag.delivery").unwrap().unwrap();
        assert_eq!(show.question(&options).unwrap().unwrap(), "SELECT 'spooled' AS \"greylag.delivery\"");
        assert_eq!(show.apply(&options).unwrap(), options);
    }

    #[test]
    fn what_is_no_setting_is_left_and_what_makes_no_sense_is_refused() {
        for sql in ["SELECT 1", "SET x = 1", "SHOW TABLES", "set", "SETgreylag.delivery = 1", "SHOW greylagdelivery"] {
            assert_eq!(Setting::parse(sql).unwrap(), None, "{sql}");
        }
        for sql in [
            "SET greylag.delivery",
            "SET greylag.delivery =",
            "SET greylag.delivery = spooled; SELECT 1",
            "SET greylag.delivery = (SELECT 1)",
            "SHOW greylag.delivery now",
        ] {
            assert_eq!(Setting::parse(sql).unwrap_err().code, ErrorCode::Syntax, "{sql}");
        }
        for sql in ["SET greylag.delivery = fast", "SET greylag.timeout_ms = soon", "SET greylag.speed = 1"] {
            let error = Setting::parse(sql).unwrap().unwrap().apply(&SessionOptions::default()).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidResource, "{sql}");
        }
        let show = Setting::parse("SHOW greylag.speed").unwrap().unwrap();
        assert!(show.question(&SessionOptions::default()).unwrap_err().message.contains("greylag.delivery"));
    }
}
