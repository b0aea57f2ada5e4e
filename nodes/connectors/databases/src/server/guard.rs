//! The first protection of a source against changes: only statements that begin like a query are sent. The server
//! provides the others: one statement at a time, in a read-only session.

use greylag_protocol::{ErrorCode, MeshError, Result};

/// First words of a query. A statement that begins with one of them cannot change its session.
const QUERY_WORDS: [&str; 4] = ["SELECT", "WITH", "VALUES", "TABLE"];

/// GL1006 if the statement does not begin like a query. (`WITH` may contain a change: the read-only session refuses
/// that.)
pub(crate) fn check_is_query(sql: &str) -> Result<()> {
    let rest = sql.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == '(');
    let word = rest.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    if QUERY_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word)) {
        return Ok(());
    }
    Err(MeshError::new(ErrorCode::ReadOnly, "the sub-query is not a query"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_queries_are_sent() {
        for sql in ["SELECT 1", " (select 1) union (select 2)", "with x as (select 1) table x", "VALUES (1)"] {
            assert!(check_is_query(sql).is_ok(), "{sql}");
        }
        for sql in
            ["SET autocommit = 0", "", "-- x\nSELECT 1", "DROP TABLE t", "SELECTED", "COPY t TO STDOUT", "CALL p()"]
        {
            assert!(check_is_query(sql).is_err(), "{sql}");
        }
    }
}
