//! Maps PostgreSQL errors to mesh errors.
//!
//! INVARIANT: no message carries a row's value. PostgreSQL quotes values in messages of some classes; of those, only
//! the SQLSTATE and its meaning are reported.

use std::io;

use greylag_protocol::{ErrorCode, MeshError};

/// The fields of an `ErrorResponse` that are used here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ServerError {
    pub sqlstate: String,
    pub message: String,
    /// The server closes the connection after it.
    pub fatal: bool,
}

impl ServerError {
    /// Parses the body of an `ErrorResponse`. Missing fields stay empty.
    pub(super) fn parse(mut body: &[u8]) -> Self {
        let mut error = Self { sqlstate: String::new(), message: String::new(), fatal: false };
        while let [kind, rest @ ..] = body {
            let end = rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len());
            let text = String::from_utf8_lossy(&rest[..end]);
            match kind {
                0 => break,
                b'C' => error.sqlstate = text.into_owned(),
                b'M' => error.message = text.into_owned(),
                b'V' => error.fatal = matches!(text.as_ref(), "FATAL" | "PANIC"),
                _ => {}
            }
            body = rest.get(end + 1..).unwrap_or_default();
        }
        error
    }

    /// Converts to a mesh error. The caller handles `57014` (a statement was stopped), because it knows the reason.
    pub(super) fn to_mesh(&self) -> MeshError {
        let code = match self.sqlstate.as_str() {
            "53300" | "55006" => ErrorCode::SourceBusy,
            "57014" => ErrorCode::Cancelled,
            "25006" => ErrorCode::ReadOnly,
            "40001" | "40P01" | "55P03" | "57P01" | "57P02" | "57P03" | "57P04" | "57P05" => {
                ErrorCode::SourceUnreachable
            }
            "08P01" => self.classify_pooler_error(),
            state if state.starts_with("08") || state.starts_with("53") => ErrorCode::SourceUnreachable,
            state if state.starts_with("22") => ErrorCode::Execution,
            _ => ErrorCode::SourceRefused,
        };
        MeshError::new(code, self.text())
    }

    /// Translates an error that came before any row was read, whose message can therefore be shown.
    pub(super) fn to_start_up_error(&self) -> MeshError {
        let code = match self.to_mesh().code {
            ErrorCode::Execution => ErrorCode::SourceRefused,
            code => code,
        };
        let advice = match self.sqlstate.as_str() {
            "28P01" => "; check user and password, and that the password has not expired (`VALID UNTIL`)",
            "28000" => "; check the role, `pg_hba.conf`, and whether the server requires TLS (option `tls`)",
            "53300" => "; raise the server's limit, or lower option `connections_max`",
            "22023" | "42704" | "42602" | "55P02" => "; see the URL's parameter `options`",
            _ => "",
        };
        MeshError::new(code, format!("PostgreSQL: {} (SQLSTATE {}){advice}", self.message, self.sqlstate))
    }

    /// PgBouncer reports all its own errors as `08P01`, so only the text tells a passing one.
    fn classify_pooler_error(&self) -> ErrorCode {
        let says = |words: &[&str]| words.iter().any(|word| self.message.contains(word));
        if says(&["query_wait_timeout", "no more connections"]) {
            ErrorCode::SourceBusy
        } else if says(&["server conn", "server login", "cannot connect", "shutting down", "login_timeout"]) {
            ErrorCode::SourceUnreachable
        } else {
            // A wrong password, or a protocol violation by this client, would repeat.
            ErrorCode::SourceRefused
        }
    }

    fn text(&self) -> String {
        let quotes_no_values = ["08", "0A", "25", "26", "28", "3D", "3F", "40", "42", "53", "54", "55", "57", "58"]
            .iter()
            .any(|class| self.sqlstate.starts_with(class));
        if quotes_no_values {
            format!("PostgreSQL: {} (SQLSTATE {})", self.message, self.sqlstate)
        } else {
            format!("PostgreSQL returned SQLSTATE {}: {}", self.sqlstate, describe_state(&self.sqlstate))
        }
    }
}

/// Stands in for a message that may quote a value.
fn describe_state(sqlstate: &str) -> &'static str {
    match sqlstate {
        "21000" => "a sub-query returned more than one row",
        "22001" => "a text is too long for its type",
        "22003" => "a number is out of range",
        "22007" | "22008" => "a date or time is invalid or out of range",
        "22012" => "division by zero",
        "22021" | "22P05" => {
            "a text cannot be converted between the database's encoding and UTF-8; leave that column or value out"
        }
        "22P02" => "a text is not a valid value of its type",
        state if state.starts_with("22") => "a value is invalid; see the server's log",
        state if ["P0", "2F", "38", "39"].iter().any(|class| state.starts_with(class)) => {
            "a function of a view or policy raised an error; see the server's log"
        }
        state if state.starts_with("HV") => "a foreign table cannot be read; see the server's log",
        _ => "see the server's log",
    }
}

/// The connection was lost, or could not be established.
pub(super) fn lost(error: &io::Error) -> MeshError {
    let what = match error.kind() {
        io::ErrorKind::UnexpectedEof => "the server closed the connection".to_owned(),
        _ => format!("the connection failed: {error}"),
    };
    MeshError::source_unreachable(what)
}

/// The server violated the protocol. This connection cannot be used any more; another one may work.
pub(super) fn malformed(what: &str) -> MeshError {
    MeshError::source_unreachable(format!("the server violated the PostgreSQL protocol: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use greylag_protocol::ErrorClass;

    fn error(sqlstate: &str, message: &str) -> MeshError {
        let body = format!("SERROR\0VERROR\0C{sqlstate}\0M{message}\0Ddetail\0\0");
        ServerError::parse(body.as_bytes()).to_mesh()
    }

    #[test]
    fn states_map_to_codes_and_classes() {
        for (state, code, class) in [
            ("08006", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            ("08P01", ErrorCode::SourceRefused, ErrorClass::Permanent),
            ("57P01", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            ("40001", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            ("53200", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            ("53300", ErrorCode::SourceBusy, ErrorClass::Overload),
            ("22012", ErrorCode::Execution, ErrorClass::Permanent),
            ("25006", ErrorCode::ReadOnly, ErrorClass::Permanent),
            ("42P01", ErrorCode::SourceRefused, ErrorClass::Permanent),
            ("28P01", ErrorCode::SourceRefused, ErrorClass::Permanent),
            ("57014", ErrorCode::Cancelled, ErrorClass::Permanent),
            ("", ErrorCode::SourceRefused, ErrorClass::Permanent),
        ] {
            let error = error(state, "m");
            assert_eq!((error.code, error.class()), (code, class), "{state}");
        }
    }

    #[test]
    fn values_do_not_leak_through_messages() {
        let message = error("22P02", "invalid input syntax for type integer: \"4111-1111\"").message;
        assert_eq!(message, "PostgreSQL returned SQLSTATE 22P02: a text is not a valid value of its type");
        assert!(error("42P01", "relation \"t\" does not exist").message.contains("relation \"t\""));
        assert!(!error("P0001", "card 4111").message.contains("4111"));
        assert!(!error("23505", "Key (card)=(4111)").message.contains("4111"));
    }

    #[test]
    fn a_cut_body_is_read_as_far_as_it_goes() {
        assert_eq!(ServerError::parse(b"").sqlstate, "");
        assert_eq!(ServerError::parse(b"C53").sqlstate, "53");
        assert!(ServerError::parse(b"VFATAL\0C57P01\0").fatal);
    }
}
