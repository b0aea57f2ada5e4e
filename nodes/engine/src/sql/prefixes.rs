//! Parses the expressions of PostgreSQL whose first tokens the parser would misread.

use datafusion::sql::sqlparser::{
    ast::{Expr, Ident, helpers::attached_token::AttachedToken},
    dialect::PostgreSqlDialect,
    keywords::Keyword,
    parser::{Parser, ParserError},
    tokenizer::{Token, Word},
};

use super::{
    ast::{call, cast},
    markers::VARIADIC,
};

/// Types that may stand before a literal, although the parser does not know them.
const TYPES: [&str; 15] = [
    "bpchar",
    "cidr",
    "citext",
    "daterange",
    "inet",
    "int4range",
    "int8range",
    "jsonpath",
    "macaddr",
    "money",
    "name",
    "numrange",
    "oid",
    "tsrange",
    "tstzrange",
];

/// The first words of the qualifiers of intervals.
const FIELDS: [Keyword; 6] =
    [Keyword::YEAR, Keyword::MONTH, Keyword::DAY, Keyword::HOUR, Keyword::MINUTE, Keyword::SECOND];

/// `None` leaves the expression to the parser.
pub(super) fn parse_prefix(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let is_word = |word: &Word, text: &str| word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text);
    match [0, 1, 2].map(|at| &parser.peek_nth_token_ref(at).token) {
        [Token::LParen, Token::RParen, _] => {
            parser.advance_token();
            parser.advance_token();
            Some(Ok(Expr::Tuple(Vec::new())))
        }
        [Token::Word(values), Token::LParen, _] if values.keyword == Keyword::VALUES => {
            Some(parser.parse_query().map(Expr::Subquery))
        }
        [Token::Word(word), Token::Word(_) | Token::SingleQuotedString(_), _] if is_word(word, "variadic") => {
            parser.advance_token();
            Some(parser.parse_expr().map(|array| call(Ident::with_quote('"', VARIADIC), vec![array])))
        }
        [Token::Word(word), Token::SingleQuotedString(_), _] if TYPES.iter().any(|name| is_word(word, name)) => {
            Some(parse_typed_literal(parser))
        }
        [Token::Word(word), next, _] if word.keyword == Keyword::INTERVAL && ends_name(next) => {
            Some(parser.parse_identifier().map(Expr::Identifier))
        }
        // Without a unit after the number, `interval - 1` is a difference.
        [Token::Word(word), Token::Plus | Token::Minus, _]
            if word.keyword == Keyword::INTERVAL && !is_unit(&parser.peek_nth_token_ref(3).token) =>
        {
            Some(parser.parse_identifier().map(Expr::Identifier))
        }
        // The parser would drop the qualifier of `interval day '1'`.
        [Token::Word(word), Token::Word(field), _]
            if word.keyword == Keyword::INTERVAL && FIELDS.contains(&field.keyword) =>
        {
            Some(parser.expected_ref("a text before the qualifier of an interval", parser.peek_nth_token_ref(1)))
        }
        // The parser would drop the precision of `interval(2) '1.234'`.
        [Token::Word(word), Token::LParen, Token::Number(..)]
            if word.keyword == Keyword::INTERVAL
                && matches!(parser.peek_nth_token_ref(4).token, Token::SingleQuotedString(_)) =>
        {
            Some(parse_typed_literal(parser))
        }
        [Token::Word(_), Token::Period, Token::Mul] => Some(parser.parse_identifier().map(|table| {
            parser.advance_token();
            Expr::QualifiedWildcard(vec![table].into(), AttachedToken(parser.next_token()))
        })),
        _ => None,
    }
}

/// Whether this token after `interval` shows that it is the name of a column.
fn ends_name(token: &Token) -> bool {
    use Token::{Comma, Div, DoubleColon, EOF, Eq, Gt, GtEq, Lt, LtEq, Mul, Neq, RParen, SemiColon, StringConcat};
    match token {
        Token::Word(word) => {
            use Keyword::{AND, AS, ASC, BETWEEN, DESC, ELSE, END, FROM, GROUP, IN, IS, LIMIT, OR, ORDER, THEN, WHEN};
            [AND, AS, ASC, BETWEEN, DESC, ELSE, END, FROM, GROUP, IN, IS, LIMIT, OR, ORDER, THEN, WHEN]
                .contains(&word.keyword)
        }
        Comma | RParen | SemiColon | EOF | DoubleColon => true,
        other => matches!(other, Eq | Neq | Lt | LtEq | Gt | GtEq | Mul | Div | StringConcat),
    }
}

fn is_unit(token: &Token) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none())
        && Parser::new(&PostgreSqlDialect {}).with_tokens(vec![token.clone()]).next_token_is_temporal_unit()
}

fn parse_typed_literal(parser: &mut Parser<'_>) -> Result<Expr, ParserError> {
    let data_type = parser.parse_data_type()?;
    Ok(cast(Expr::Value(parser.parse_value()?), data_type))
}
