//! Decides which details of a statement each reader may see. `system.*`, errors, budgets and `EXPLAIN` all use these
//! rules.
//!
//! | reader | text and errors | metrics |
//! |---|---|---|
//! | the statement's owner | complete | all; if policies hide rows or values, only those of the result |
//! | an administrator | without the statement's values | all |
//! | another principal whom policies let see the row | without values, errors as their code | none |
//!
//! What a statement reads, what it costs and how long it takes can reveal rows that its owner may not see: with a
//! condition on a hidden value, each metric answers a question about that value.
//!
//! INVARIANT: no metric that depends on a row or value hidden by policies reaches a principal from whom it is hidden.
//! `docs/governance.md` lists what cannot be withheld (how long a reply takes, when a quota is spent).

pub use greylag_ports::VisibleMetrics;
use greylag_ports::planner::Grant;
use greylag_protocol::{
    ErrorCode, MeshError,
    messages::control::TableName,
    obligation::{HiddenColumn, TableObligation},
    owner::Owner,
    principal::Principal,
    sql::{Lexeme, LexemeKind},
};

/// Whether policies hide rows or values of the statement's tables from its owner.
pub fn is_kept_back(obligations: &[TableObligation]) -> bool {
    obligations.iter().any(|obligation| obligation.filter.is_some() || !obligation.masks.is_empty())
}

/// The same for a whole statement. A shared view keeps its inputs back, and a database may hide rows from a role.
pub fn keeps_back(grant: &Grant) -> bool {
    is_kept_back(grant.obligations()) || !grant.shared_views().is_empty() || !grant.table_roles().is_empty()
}

/// An error of a running statement may quote a value of a shared view's inputs.
pub fn conceal_values(error: MeshError) -> MeshError {
    if !may_quote(error.code) {
        return error;
    }
    let summary = error.code.summary();
    error.reword(|_| format!("{summary}; details are hidden because the statement reads a shared view"))
}

/// The metrics of a statement of `owner` that `reader` may see.
pub fn visible_metrics(reader: &Principal, owner: &Owner, kept_back: bool) -> VisibleMetrics {
    match (reader.is_admin(), owner.is(reader), kept_back) {
        (true, _, _) | (false, true, false) => VisibleMetrics::All,
        (false, true, true) => VisibleMetrics::Returned,
        (false, false, _) => VisibleMetrics::None,
    }
}

/// These words make an error about an unknown column a denial. Its code stays, because programs rely on it.
pub const FORBIDDEN_COLUMN: &str = "a policy forbids you to read";

/// Finds the hidden column that an error calls unknown.
pub fn find_hidden_column<'a>(
    error: &MeshError,
    obligations: &'a [TableObligation],
) -> Option<(&'a TableName, &'a HiddenColumn)> {
    if error.code != ErrorCode::UnknownColumn {
        return None;
    }
    let named = error.message.split('`').nth(1)?.replace('"', "").to_lowercase();
    let mut all = obligations.iter().flat_map(|of| of.hidden.iter().map(|hidden| (&of.table, hidden)));
    all.find(|(_, hidden)| {
        named.strip_suffix(&hidden.column.to_lowercase()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    })
}

/// Errors whose message contains how much was read, estimated or held. A pool may be chosen by an estimate.
const MEASURED: [ErrorCode; 5] =
    [ErrorCode::BudgetExceeded, ErrorCode::QuotaExceeded, ErrorCode::Memory, ErrorCode::DiskFull, ErrorCode::PoolFull];

/// The error as the statement's owner sees it.
pub fn to_owner(mut error: MeshError, reported: VisibleMetrics) -> MeshError {
    if reported < VisibleMetrics::All && MEASURED.contains(&error.code) {
        error.message = format!(
            "{}; details are hidden because policies restrict the data that the statement reads",
            error.code.summary()
        );
    }
    error
}

/// The error as shown in `system.*`.
pub fn shown(error: &MeshError, reader: &Principal, owner: &Owner) -> String {
    let plain = owner.is(reader) || (reader.is_admin() && !may_quote(error.code));
    if plain { error.to_string() } else { format!("{}: {}", error.code, error.code.summary()) }
}

/// Whether messages with this code may quote the statement: errors about its text, and errors of sources.
fn may_quote(code: ErrorCode) -> bool {
    let of_statement = code.number() < 2_000;
    of_statement || matches!(code, ErrorCode::SourceRefused | ErrorCode::ValueOutOfRange | ErrorCode::Internal)
}

/// Replaces each literal by `?` in SQL that Greylag itself has written. All of its writers double a quote within
/// quotes.
pub fn without_values(sql: &str) -> String {
    let mut shown = String::with_capacity(sql.len());
    let mut rest = sql;
    while let Some(lexeme) = Lexeme::read(rest) {
        // Only the two characters that open a comment are taken, so that the literals in it are replaced too.
        let taken = if lexeme.kind == LexemeKind::Comment { &lexeme.text[..2] } else { lexeme.text };
        shown.push_str(match lexeme.kind {
            LexemeKind::Text if taken.starts_with('E') => "E?",
            LexemeKind::Text | LexemeKind::Number => "?",
            _ => taken,
        });
        rest = &rest[taken.len()..];
    }
    shown
}

#[cfg(test)]
mod tests {
    use greylag_protocol::principal::{ADMIN_ROLE, PrincipalKind};

    use super::*;

    fn principal(id: &str, roles: &[&str]) -> Principal {
        let roles = roles.iter().map(ToString::to_string).collect();
        Principal { id: id.into(), kind: PrincipalKind::Person, roles, attributes: Default::default() }
    }

    #[test]
    fn who_may_have_which_figures() {
        let (ada, eve, root) = (principal("ada", &[]), principal("eve", &[]), principal("root", &[ADMIN_ROLE]));
        let owner = Owner::from(&ada);
        for (reader, kept_back, expected) in [
            (&ada, false, VisibleMetrics::All),
            (&ada, true, VisibleMetrics::Returned),
            (&eve, false, VisibleMetrics::None),
            (&eve, true, VisibleMetrics::None),
            (&root, true, VisibleMetrics::All),
        ] {
            assert_eq!(visible_metrics(reader, &owner, kept_back), expected, "{} {kept_back}", reader.id);
        }
        let error = || MeshError::new(ErrorCode::BudgetExceeded, "it has read 1234 rows");
        assert!(to_owner(error(), VisibleMetrics::All).message.contains("1234"));
        assert!(!to_owner(error(), VisibleMetrics::Returned).message.contains("1234"));
    }

    #[test]
    fn errors_are_whole_for_their_owner_alone() {
        let (ada, eve, root) = (principal("ada", &[]), principal("eve", &[]), principal("root", &[ADMIN_ROLE]));
        let owner = Owner::from(&ada);
        let syntax = MeshError::new(ErrorCode::Syntax, "expected an end near 'S3CR3T'");
        let lost = MeshError::new(ErrorCode::SourceUnreachable, "connection refused");
        assert!(shown(&syntax, &ada, &owner).contains("S3CR3T"));
        for other in [&eve, &root] {
            assert_eq!(shown(&syntax, other, &owner), "GL1001: the statement could not be parsed");
        }
        assert!(shown(&lost, &root, &owner).contains("refused") && !shown(&lost, &eve, &owner).contains("refused"));
    }

    #[test]
    fn sql_is_shown_without_its_values() {
        for (sql, expected) in [
            (
                "SELECT \"a1\", `b'2` FROM t1 WHERE x = 'it''s' AND y > 12.5e-3 LIMIT 5",
                "SELECT \"a1\", `b'2` FROM t1 WHERE x = ? AND y > ? LIMIT ?",
            ),
            ("x = E'a\\\\''b' AND y = X'0A' OR z IN (-1, 0x1F,'')", "x = E? AND y = X? OR z IN (-?, ?,?)"),
            ("\"it's 1\" = 'unfinished 1", "\"it's 1\" = ?"),
            ("t2.c3 = 4 AND ü5 = 6", "t2.c3 = ? AND ü5 = ?"),
            ("SELECT 1 /* part 2 of 4 */", "SELECT ? /* part ? of ? */"),
        ] {
            assert_eq!(without_values(sql), expected);
        }
    }
}
