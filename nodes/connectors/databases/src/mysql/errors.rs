//! Maps MySQL errors to mesh errors.
//!
//! INVARIANT: no message carries a row's value: the server's own messages are passed on only for errors that do not
//! quote values, such as syntax errors and refused access.

use greylag_protocol::{ErrorCode, MeshError};
use mysql_async::{DriverError, Error, IoError, ServerError};

/// Server errors after which a retry may succeed. Numbers as in `mysqld_error.h`.
const TRANSIENT: [u16; 14] = [
    1053, // server is shutting down
    1077, // server is shutting down (normal)
    1079, // shutdown complete
    1152, 1158, 1159, 1160, 1161, // connection aborted, and network errors
    1184, // connection aborted during handshake
    1213, // deadlock
    1927, // connection was killed
    3169, // session was killed
    4031, // disconnected for inactivity
    1836, // read-only mode of a server that is changing roles
];
/// A limit is reached: connections, connections of the account, its quota.
const BUSY: [u16; 3] = [1040, 1203, 1226];
/// The statement was stopped: interrupted, MySQL's time limit, MariaDB's time limit.
const STOPPED: [u16; 3] = [1317, 3024, 1969];
/// A table was rewritten after the snapshot was taken, and cannot be read in it.
const TABLE_CHANGED: u16 = 1412;
/// The transaction or the server is read-only.
const READ_ONLY: [u16; 2] = [1792, 1290];
/// Not transient: it concerns one table, and must not count as a failure of the source.
const LOCK_TIMEOUT: u16 = 1205;
const INSECURE_TRANSPORT: u16 = 3159;
/// Errors whose messages name only accounts, objects and limits, with what to do about them.
const ADVICE: [(&[u16], &str); 11] = [
    (&[INSECURE_TRANSPORT], "set option `tls` to `require` or `verify`, or add `ssl-mode=REQUIRED` to the URL"),
    (&[1045], "check user and password, and whether the account or the server requires TLS (option `tls`)"),
    (&[1820, 1862], "the password has expired: set a new one with ALTER USER, and update the source's secret"),
    (&[3118, 3955, 4151], "unlock the account with ALTER USER ... ACCOUNT UNLOCK"),
    (&[1129, 1130, 1524, 4150], "ask the server's administrator to admit the account from the edge's host"),
    (&[1242, 1267, 1270, 1271, 1356, 1424, 1449, 1456, 1462], "repair the view or function in the database"),
    (&[144, 145, 1016, 1017, 1030, 1033, 1034, 1168, 1194, 1195, 1712, 1812, 1814, 1877], "see CHECK TABLE"),
    (&[3, 1021, 1037, 1038, 1041, 1114, 1116, 1117, 1135, 1436, 3636], "the server has reached one of its limits"),
    (&[1193, 1298], "check parameter `init-command` and the server's version"),
    (&[1203, 1226], "keep option `connections_max`, over all edges, within the account's limits"),
    (&[LOCK_TIMEOUT], "another session has locked the table"),
];

pub(super) fn is_lock_timeout(error: &Error) -> bool {
    matches!(error, Error::Server(error) if error.code == LOCK_TIMEOUT)
}

pub(super) fn to_mesh(error: &Error) -> MeshError {
    match error {
        Error::Server(error) => server(error),
        Error::Io(IoError::Io(error)) if is_too_large(error) => too_large(),
        Error::Io(IoError::Io(error)) if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
            let advice =
                "option `tls_ca` names the server's CA, and `tls: verify-ca` accepts its certificate for any host";
            MeshError::source_refused(format!("TLS: {error}; {advice}"))
        }
        Error::Io(IoError::Io(error)) => MeshError::source_unreachable(format!("the connection failed: {error}")),
        // Not transient: the certificate would be refused again.
        Error::Io(IoError::Tls(error)) => MeshError::source_refused(format!("TLS: {error}")),
        Error::Driver(DriverError::ConnectionClosed) => {
            MeshError::source_unreachable("the server closed the connection")
        }
        Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            MeshError::source_refused("the server does not offer TLS; see option `tls`")
        }
        Error::Driver(DriverError::MixedParams | DriverError::StmtParamsMismatch { .. } | DriverError::Params(_)) => {
            MeshError::source_refused("the sub-query contains placeholders")
        }
        Error::Driver(DriverError::UnknownAuthPlugin { .. } | DriverError::MysqlOldPasswordDisabled) => {
            let message = "the server requires an unsupported authentication method; \
                use an account with caching_sha2_password or mysql_native_password";
            MeshError::source_refused(message)
        }
        Error::Driver(DriverError::CleartextPluginDisabled) => {
            let message =
                "the server asks for the password in clear text; allow it with `enable-cleartext-plugin` in the URL";
            MeshError::source_refused(message)
        }
        // The driver's other messages may quote packets, so they are dropped.
        Error::Driver(_) | Error::Other(_) => MeshError::source_unreachable("the server violated the MySQL protocol"),
        Error::Url(_) => MeshError::invalid_resource("option `url` is not a MySQL URL"),
    }
}

fn server(error: &ServerError) -> MeshError {
    let code = match error.code {
        LOCK_TIMEOUT | INSECURE_TRANSPORT => ErrorCode::SourceRefused,
        TABLE_CHANGED => ErrorCode::SnapshotLost,
        number if TRANSIENT.contains(&number) => ErrorCode::SourceUnreachable,
        number if BUSY.contains(&number) => ErrorCode::SourceBusy,
        number if STOPPED.contains(&number) => ErrorCode::Cancelled,
        number if READ_ONLY.contains(&number) => ErrorCode::ReadOnly,
        _ if error.state.starts_with("22") => ErrorCode::Execution,
        _ if error.state.starts_with("08") => ErrorCode::SourceUnreachable,
        _ => ErrorCode::SourceRefused,
    };
    let quotes_no_values =
        ["28", "42", "3D", "08", "25", "70", "0A"].iter().any(|class| error.state.starts_with(class));
    let is_listed = [&TRANSIENT[..], &BUSY, &STOPPED, &READ_ONLY].iter().any(|list| list.contains(&error.code));
    let message = if let Some((_, advice)) = ADVICE.iter().find(|(numbers, _)| numbers.contains(&error.code)) {
        format!("MySQL: {} (error {}); {advice}", error.message, error.code)
    } else if quotes_no_values || is_listed {
        format!("MySQL: {} (error {})", error.message, error.code)
    } else {
        let ServerError { code, state, .. } = error;
        format!("MySQL returned error {code}, SQLSTATE {state}; its text may quote values, see `perror {code}`")
    };
    MeshError::new(code, message)
}

fn is_too_large(error: &std::io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.to_string().contains("max_allowed_packet"))
}

fn too_large() -> MeshError {
    MeshError::new(ErrorCode::ValueOutOfRange, "the server sent a row that is too large for the mesh")
}

#[cfg(test)]
mod tests {
    use super::*;
    use greylag_protocol::ErrorClass;

    fn error(code: u16, state: &str, message: &str) -> MeshError {
        to_mesh(&Error::Server(ServerError { code, state: state.into(), message: message.into() }))
    }

    #[test]
    fn numbers_map_to_codes_and_classes() {
        for (number, state, code, class) in [
            (1040, "08004", ErrorCode::SourceBusy, ErrorClass::Overload),
            (1053, "08S01", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            (1213, "40001", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            (1927, "70100", ErrorCode::SourceUnreachable, ErrorClass::Transient),
            (1317, "70100", ErrorCode::Cancelled, ErrorClass::Permanent),
            (1792, "25006", ErrorCode::ReadOnly, ErrorClass::Permanent),
            (1365, "22012", ErrorCode::Execution, ErrorClass::Permanent),
            (1146, "42S02", ErrorCode::SourceRefused, ErrorClass::Permanent),
            (1045, "28000", ErrorCode::SourceRefused, ErrorClass::Permanent),
            (1412, "HY000", ErrorCode::SnapshotLost, ErrorClass::Transient),
        ] {
            let error = error(number, state, "m");
            assert_eq!((error.code, error.class()), (code, class), "{number}");
        }
    }

    #[test]
    fn values_do_not_leak_through_messages() {
        assert!(!error(1292, "22007", "Incorrect datetime value: '4111'").message.contains("4111"));
        assert!(!error(1062, "23000", "Duplicate entry '4111' for key").message.contains("4111"));
        assert!(!error(1105, "HY000", "Unknown error '4111'").message.contains("4111"));
        assert!(error(1146, "42S02", "Table 'd.t' doesn't exist").message.contains("d.t"));
    }
}
