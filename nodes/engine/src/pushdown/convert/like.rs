//! Converts LIKE for sources that are not DataFusion. PostgreSQL and MySQL agree with DataFusion once the collation is
//! overridden, for patterns without escapes. SQLite's LIKE ignores case and stops at NUL, so its patterns are split
//! into plain comparisons that are equivalent, or at least match all the same rows.

use datafusion::logical_expr::Like;
use greylag_protocol::schema::Dialect;

use super::{BaseColumn, Operand, Pushable, Scope, affinity, condition::compare, operand};
use crate::pushdown::{
    capability::Kind,
    dialects::{capabilities::LikeForm, literal, text_of},
    find_capabilities,
    ir::{BinaryOp, IsTest, Scalar},
};

pub(super) fn like(scope: Scope<'_>, like: &Like) -> Option<Pushable> {
    let (Operand::Column(column), Operand::Literal(value)) =
        (operand(scope, &like.expr)?, operand(scope, &like.pattern)?)
    else {
        return None;
    };
    let pattern = text_of(value)?;
    if like.case_insensitive || pattern.contains(['\\', '\0']) || column.traits.kind != Kind::Text {
        return None;
    }
    if !column.traits.charset.can_encode(pattern) {
        return None;
    }
    literal(scope.dialect, value)?;
    if affinity::applies_to(scope.dialect, column) && !like.negated {
        return affinity::contain(column, pattern.split(['%', '_']));
    }
    let scalar = column.scalar.clone();
    let text = match find_capabilities(scope.dialect).choose_like(column.traits.agreement)? {
        LikeForm::AsItIs => scalar,
        LikeForm::Bytewise => scalar.bytewise(),
        LikeForm::Pieces => return taken_apart(scope.dialect, column, pattern, like.negated),
    };
    let scalar = Scalar::Like { text: Box::new(text), pattern: pattern.to_owned(), negated: like.negated };
    Some(Pushable::exact(scalar))
}

/// Splits the pattern into comparisons and substring tests.
fn taken_apart(dialect: Dialect, column: &BaseColumn, pattern: &str, negated: bool) -> Option<Pushable> {
    let positive = pieces(dialect, column, pattern)?;
    if !negated {
        return Some(positive);
    }
    Some(Pushable::exact(Scalar::Not(Box::new(positive.exact?))))
}

fn pieces(dialect: Dialect, column: &BaseColumn, pattern: &str) -> Option<Pushable> {
    let has_single = pattern.contains('_');
    let parts: Vec<&str> = pattern.split(['%', '_']).collect();
    let (first, rest) = parts.split_first()?;
    if rest.is_empty() {
        return compare(dialect, column, BinaryOp::Eq, &pattern.into());
    }
    let mut all = Vec::new();
    let mut is_exact = !has_single;
    if !first.is_empty() {
        let (range, bounded) = starts_with(column, first);
        all.extend(range);
        is_exact &= bounded;
    }
    let inner: Vec<&str> = rest.iter().copied().filter(|part| !part.is_empty()).collect();
    for needle in &inner {
        all.push(Scalar::Contains { text: Box::new(column.scalar.clone()), needle: (*needle).to_owned() });
    }
    let ends_open = rest.last().is_some_and(|last| last.is_empty());
    is_exact &= inner.is_empty() || (first.is_empty() && inner.len() == 1 && ends_open);
    let Some(loose) = Scalar::all(all) else {
        // `%` matches every text, `_%` at most those.
        let scalar = column.scalar.clone().is(IsTest::NotNull);
        return Some(Pushable { loose: scalar.clone(), exact: is_exact.then_some(scalar) });
    };
    Some(Pushable { exact: is_exact.then(|| loose.clone()), loose })
}

/// `column >= prefix`, and `column < successor` if the prefix has a successor; the flag says whether it has.
fn starts_with(column: &BaseColumn, prefix: &str) -> (Vec<Scalar>, bool) {
    let bound = |op, text: String| Scalar::binary(op, column.scalar.clone(), Scalar::Literal(text.into()));
    let mut range = vec![bound(BinaryOp::GtEq, prefix.to_owned())];
    let successor = successor(prefix);
    let bounded = successor.is_some();
    range.extend(successor.map(|end| bound(BinaryOp::Lt, end)));
    (range, bounded)
}

/// The smallest text greater than all texts with this prefix, in the order of UTF-8 bytes.
fn successor(prefix: &str) -> Option<String> {
    let mut chars: Vec<char> = prefix.chars().collect();
    while let Some(last) = chars.pop() {
        // Surrogates are not characters; UTF-8 sorts in code point order.
        let next = if last == '\u{D7FF}' { Some('\u{E000}') } else { char::from_u32(u32::from(last) + 1) };
        if let Some(next) = next {
            chars.push(next);
            return Some(chars.into_iter().collect());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successors_close_a_prefix() {
        assert_eq!(successor("forest").as_deref(), Some("foresu"));
        assert_eq!(successor("a\u{D7FF}").as_deref(), Some("a\u{E000}"));
        assert_eq!(successor("a\u{10FFFF}").as_deref(), Some("b"));
        assert_eq!(successor("\u{10FFFF}"), None);
    }
}
