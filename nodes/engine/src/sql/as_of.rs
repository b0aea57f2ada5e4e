//! Time travel, which the parser lacks: `t FOR VERSION AS OF 3` becomes the name of that version, with the alias `t`.
//!
//! A past version is a table of its own, which the snapshot step adds to the statement's catalog. So planning and
//! push-down need no rules for versions. Policies and the audit log know only the table's own name.
//!
//! INVARIANT: the clause is never dropped. Where its name is not that of a table, the statement fails.

use arrow::{
    array::timezone::Tz,
    compute::kernels::cast_utils::{parse_interval_month_day_nano, string_to_datetime},
};
use datafusion::sql::sqlparser::{
    keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS},
    tokenizer::{Token, TokenWithSpan},
};
use greylag_protocol::{Result, duration::DAY_MILLIS, versions::AsOf};

use crate::error::unsupported;

/// Rewrites each clause. GL1005 for one whose value is not a constant.
pub(super) fn name_past_versions(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| is_word(&token.token, "of")) {
        return Ok(tokens);
    }
    let places: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let words: Vec<Token> = places.iter().map(|at| tokens[*at].token.clone()).collect();
    let mut aliases = Vec::new();
    for (at, word) in words.iter().enumerate() {
        let (Token::Word(table), Some((as_of, length))) = (word, parse_clause(&words[at + 1..])?) else { continue };
        if is_word(word, "for") {
            continue;
        }
        let name = if table.quote_style.is_some() { table.value.clone() } else { table.value.to_lowercase() };
        tokens[places[at]].token = Token::make_word(&as_of.name_table(&name), Some('"'));
        let has_alias = matches!(words.get(at + 1 + length), Some(Token::Word(next)) if next.quote_style.is_some()
            || next.keyword == Keyword::AS || !RESERVED_FOR_TABLE_ALIAS.contains(&next.keyword));
        aliases.push((&places[at + 1..=at + length], (!has_alias).then(|| word.clone())));
    }
    let mut is_dropped = vec![false; tokens.len()];
    for (clause, alias) in aliases {
        clause.iter().for_each(|at| is_dropped[*at] = true);
        for (at, token) in
            clause.iter().zip(alias.map(|alias| [Token::make_keyword("AS"), alias]).into_iter().flatten())
        {
            (tokens[*at].token, is_dropped[*at]) = (token, false);
        }
    }
    Ok(tokens.into_iter().zip(is_dropped).filter_map(|(token, is_dropped)| (!is_dropped).then_some(token)).collect())
}

fn is_word(token: &Token, text: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text))
}

/// The clause that the tokens begin with, and its number of tokens. Spark writes it without `FOR`.
fn parse_clause(tokens: &[Token]) -> Result<Option<(AsOf, usize)>> {
    let has_for = tokens.first().is_some_and(|token| is_word(token, "for"));
    let [kind, as_, of, value @ ..] = &tokens[usize::from(has_for)..] else { return Ok(None) };
    let (parsed, expected) = match kind {
        _ if !is_word(as_, "as") || !is_word(of, "of") => return Ok(None),
        _ if is_word(kind, "version") => (parse_version(value), "a number, or a branch or tag in quotes"),
        _ if is_word(kind, "timestamp") => (parse_moment(value), "a time in quotes, or `now() - INTERVAL '1 day'`"),
        _ => return Ok(None),
    };
    match parsed {
        Some((as_of, length)) => Ok(Some((as_of, usize::from(has_for) + 3 + length))),
        None if has_for => Err(unsupported(format!("AS OF with anything but {expected}"))),
        None => Ok(None),
    }
}

fn parse_version(tokens: &[Token]) -> Option<(AsOf, usize)> {
    match tokens.first()? {
        Token::Number(digits, _) => Some((AsOf::Version(digits.parse().ok()?), 1)),
        Token::SingleQuotedString(name) => Some((AsOf::Reference(name.clone()), 1)),
        _ => None,
    }
}

fn parse_moment(tokens: &[Token]) -> Option<(AsOf, usize)> {
    let read = |text: &str| {
        let text = text.strip_suffix(" UTC").unwrap_or(text);
        Some(AsOf::UnixMs(string_to_datetime(&"+00:00".parse::<Tz>().ok()?, text).ok()?.timestamp_millis()))
    };
    let is_type = |token: &Token| ["timestamp", "timestamptz", "date"].iter().any(|name| is_word(token, name));
    let now = match tokens {
        [Token::SingleQuotedString(text), Token::DoubleColon, name, ..] if is_type(name) => {
            return Some((read(text)?, 3));
        }
        [Token::SingleQuotedString(text), ..] => return Some((read(text)?, 1)),
        [name, Token::SingleQuotedString(text), ..] if is_type(name) => return Some((read(text)?, 2)),
        [name, Token::LParen, Token::RParen, ..] if is_word(name, "now") => 3,
        [name, ..] if is_word(name, "current_timestamp") => 1,
        _ => return None,
    };
    let [Token::Minus, interval, Token::SingleQuotedString(text), rest @ ..] = &tokens[now..] else {
        return Some((AsOf::AgoMs(0), now));
    };
    // A number alone needs its unit: `INTERVAL '1' DAY`.
    let unit = rest.first().filter(|_| text.parse::<f64>().is_ok());
    let length =
        parse_interval_month_day_nano(&unit.map_or_else(|| text.clone(), |unit| format!("{text} {unit}"))).ok()?;
    let ms = i64::from(length.days) * DAY_MILLIS + length.nanoseconds / 1_000_000;
    (is_word(interval, "interval") && length.months == 0).then_some((AsOf::AgoMs(ms), now + 3 + unit.iter().count()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::ErrorCode;

    use crate::sql::statement::{Command, Parsed};

    fn print_from(from: &str) -> Result<String, ErrorCode> {
        let parsed = Parsed::parse(&format!("SELECT 1 FROM {from}")).map_err(|error| error.code)?;
        let Command::Query(query) = parsed.command else { unreachable!("it is a query") };
        Ok(query.to_string().split_once(" FROM ").unwrap().1.to_owned())
    }

    #[test]
    fn a_clause_becomes_a_name_and_keeps_the_alias() {
        for (from, expected) in [
            ("s.T FOR VERSION AS OF 3", r#"s."t/@version=3" AS T"#),
            ("t VERSION AS OF 3 AS x", r#""t/@version=3" AS x"#),
            ("t FOR VERSION AS OF 'audit' WHERE a", r#""t/@reference=audit" AS t WHERE a"#),
            ("t FOR TIMESTAMP AS OF TIMESTAMP '1970-01-01 01:00:01+01:00'", r#""t/@unix_ms=1000" AS t"#),
            ("t FOR TIMESTAMP AS OF '1970-01-02'::date AS x", r#""t/@unix_ms=86400000" AS x"#),
            ("t FOR TIMESTAMP AS OF now() - INTERVAL '2' SECOND", r#""t/@ago_ms=2000" AS t"#),
            ("t FOR TIMESTAMP AS OF current_timestamp - INTERVAL '1 day' AS x", r#""t/@ago_ms=86400000" AS x"#),
        ] {
            let printed = print_from(from).unwrap();
            assert!(printed.starts_with(expected.trim_end_matches(" a")), "{from}: {printed}");
        }
    }

    #[test]
    fn a_clause_that_is_not_understood_fails() {
        for from in ["t FOR VERSION AS OF $1", "t FOR VERSION AS OF 1.5", "t FOR TIMESTAMP AS OF 'soon'"] {
            assert_eq!(print_from(from), Err(ErrorCode::Unsupported), "{from}");
        }
        for from in ["t x FOR VERSION AS OF 1", "t FOR VERSION AS OF 1 + 1", "(SELECT 1) FOR VERSION AS OF 1"] {
            assert!(print_from(from).is_err(), "{from}");
        }
    }
}
