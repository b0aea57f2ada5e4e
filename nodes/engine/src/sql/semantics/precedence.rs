//! Operator precedence as in PostgreSQL. The parser's generic dialect reads `a IS DISTINCT FROM b AND c` as `a IS
//! DISTINCT FROM (b AND c)` (apache/datafusion-sqlparser-rs #2436), `a -> 'b' = 1` as `a -> ('b' = 1)`, and `^` as
//! exclusive or, where PostgreSQL uses `^` for powers and `#` for exclusive or. It does not support BETWEEN SYMMETRIC,
//! and takes ISNULL and NOTNULL for aliases.

use datafusion::sql::sqlparser::{
    ast::{
        BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, UnaryOperator, Value,
    },
    dialect::{Dialect, PostgreSqlDialect, Precedence},
    keywords::Keyword,
    parser::{Parser, ParserError},
    tokenizer::Token,
};
use greylag_protocol::MeshError;

use crate::{
    sql::ast::{Copies, call, literal},
    trees::copy_expr,
};

/// Words that are operators only in other dialects, or that PostgreSQL does not reserve.
const RARE_OPERATORS: [Keyword; 7] =
    [Keyword::DIV, Keyword::MATCH, Keyword::MEMBER, Keyword::OPERATOR, Keyword::REGEXP, Keyword::RLIKE, Keyword::XOR];
const POSTGRES: PostgreSqlDialect = PostgreSqlDialect {};

pub(crate) fn precedence_of(precedence: Precedence) -> u8 {
    POSTGRES.prec_value(precedence)
}

pub(crate) fn next_precedence(parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
    match &parser.peek_token_ref().token {
        // PostgreSQL does not have `{a: 1}` and `a:b`.
        Token::Colon => None,
        Token::Pipe | Token::Ampersand | Token::Sharp => Some(Ok(precedence_of(Precedence::PgOther))),
        // After a value it is no placeholder.
        Token::Placeholder(mark) if mark == "?" => Some(Ok(precedence_of(Precedence::PgOther))),
        token if find_null_test(token).is_some() => Some(Ok(precedence_of(Precedence::Is))),
        // Without an operand after it, it is an alias.
        Token::Word(word)
            if RARE_OPERATORS.contains(&word.keyword) && ends_item(&parser.peek_nth_token_ref(1).token) =>
        {
            Some(Ok(0))
        }
        _ => POSTGRES.get_next_precedence(parser),
    }
}

/// Parses an operator and its right side, if the parser's own precedence for it is wrong.
pub(crate) fn infix(parser: &mut Parser<'_>, left: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
    if let Some(test) = find_null_test(&parser.peek_token_ref().token) {
        parser.advance_token();
        return Some(Ok(test(Box::new(copy_expr(left)))));
    }
    let word = |at: usize| match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    };
    let operator = match &parser.peek_token_ref().token {
        Token::Caret => BinaryOperator::PGExp,
        Token::Sharp => BinaryOperator::PGBitwiseXor,
        Token::Overlap => BinaryOperator::PGOverlap,
        first @ (Token::Placeholder(_) | Token::ShiftLeft | Token::ShiftRight) => {
            let operator = match (first, &parser.peek_nth_token_ref(1).token) {
                (Token::Placeholder(_), Token::Pipe) => BinaryOperator::QuestionPipe,
                (Token::Placeholder(_), Token::Ampersand) => BinaryOperator::QuestionAnd,
                (Token::Placeholder(_), _) => BinaryOperator::Question,
                (shift, Token::Eq) => BinaryOperator::Custom(format!("{shift}=")),
                _ => return None,
            };
            // The others are two tokens.
            if operator != BinaryOperator::Question {
                parser.advance_token();
            }
            operator
        }
        Token::Word(is) if is.keyword == Keyword::IS => {
            let negated = word(1) == Keyword::NOT;
            let at = 1 + usize::from(negated);
            if word(at) != Keyword::DISTINCT || word(at + 1) != Keyword::FROM {
                return None;
            }
            (0..at + 2).for_each(|_| parser.advance_token());
            let right = parser.parse_subexpr(precedence).map(Box::new);
            let left = Box::new(copy_expr(left));
            return Some(right.map(|right| match negated {
                true => Expr::IsNotDistinctFrom(left, right),
                false => Expr::IsDistinctFrom(left, right),
            }));
        }
        Token::Word(_) => {
            let negated = word(0) == Keyword::NOT;
            let at = usize::from(negated);
            if word(at) != Keyword::BETWEEN || word(at + 1) != Keyword::SYMMETRIC {
                return None;
            }
            (0..at + 2).for_each(|_| parser.advance_token());
            return Some(between_symmetric(parser, left, negated));
        }
        _ => return None,
    };
    parser.advance_token();
    let right = parser.parse_subexpr(precedence).map(Box::new);
    Some(right.map(|right| Expr::BinaryOp { left: Box::new(copy_expr(left)), op: operator, right }))
}

fn find_null_test(token: &Token) -> Option<fn(Box<Expr>) -> Expr> {
    match token {
        Token::Word(word) if word.keyword == Keyword::NOTNULL => Some(Expr::IsNotNull),
        Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("isnull") => {
            Some(Expr::IsNull)
        }
        _ => None,
    }
}

/// Placeholder for BETWEEN SYMMETRIC until the statement has been parsed.
const SYMMETRIC: &str = "between_symmetric";

fn between_symmetric(parser: &mut Parser<'_>, left: &Expr, negated: bool) -> Result<Expr, ParserError> {
    let binding = precedence_of(Precedence::Between);
    let low = parser.parse_subexpr(binding)?;
    parser.expect_keyword_is(Keyword::AND)?;
    let high = parser.parse_subexpr(binding)?;
    let between = call(Ident::new(SYMMETRIC), vec![copy_expr(left), low, high]);
    Ok(match negated {
        true => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(between) },
        false => between,
    })
}

pub(crate) fn is_symmetric(function: &Function) -> bool {
    matches!(function.name.0.as_slice(), [name] if name.as_ident().is_some_and(|name| name.value == SYMMETRIC))
}

/// `x BETWEEN SYMMETRIC a AND b`: the bounds may be in either order.
pub(crate) fn symmetric(expr: &mut Expr, copies: &mut Copies) -> Result<(), MeshError> {
    copies.add(expr, 1)?;
    let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = &*expr else { return Ok(()) };
    let [x, a, b] = list.args.as_slice() else { return Ok(()) };
    let operand = |arg: &FunctionArg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Box::new(Expr::Nested(Box::new(expr.clone()))),
        _ => Box::new(literal(Value::Null)),
    };
    let between =
        |low, high| Expr::Between { expr: operand(x), negated: false, low: operand(low), high: operand(high) };
    let either =
        Expr::BinaryOp { left: Box::new(between(a, b)), op: BinaryOperator::Or, right: Box::new(between(b, a)) };
    *expr = Expr::Nested(Box::new(either));
    Ok(())
}

fn ends_item(token: &Token) -> bool {
    matches!(token, Token::Comma | Token::RParen | Token::SemiColon | Token::EOF)
        || matches!(token, Token::Word(word) if word.keyword == Keyword::FROM)
}

/// Parses `@ x`, `|/ x` and `||/ x`, which the generic dialect lacks, and `(-x) ^ 2` and `~(x + 1)` without brackets.
pub(crate) fn parse_prefix(parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
    let function = match parser.peek_token_ref().token {
        Token::Minus => return Some(parse_unary(parser, UnaryOperator::Minus, Precedence::Caret)),
        Token::Tilde => return Some(parse_unary(parser, UnaryOperator::BitwiseNot, Precedence::PgOther)),
        Token::AtSign => "abs",
        Token::PGSquareRoot => "sqrt",
        Token::PGCubeRoot => "cbrt",
        _ => return None,
    };
    parser.advance_token();
    Some(
        parser
            .parse_subexpr(precedence_of(Precedence::PgOther))
            .map(|operand| call(Ident::new(function), vec![operand])),
    )
}

fn parse_unary(parser: &mut Parser<'_>, op: UnaryOperator, precedence: Precedence) -> Result<Expr, ParserError> {
    parser.advance_token();
    Ok(Expr::UnaryOp { op, expr: Box::new(parser.parse_subexpr(precedence_of(precedence))?) })
}
