//! Parses the SQL/JSON path language: `strict $.items[0 to last] ? (@.price > $least).name`.

use datafusion::common::Result;

use super::super::document::Document;
use crate::functions::{
    call::{failed, unsupported},
    regex::{compile, translate::Flags},
};

/// Most operators, steps and brackets of a path, which is evaluated recursively.
const NODES_MAX: usize = 100;
/// Brackets, filters and signs within each other.
const DEPTH_MAX: usize = 16;
const COMPARISONS: [&str; 7] = ["==", "!=", "<>", "<=", ">=", "<", ">"];

pub(super) struct Path {
    pub(super) is_strict: bool,
    pub(super) root: Node,
}

pub(super) enum Node {
    /// `$`
    Root,
    /// `@`
    Current,
    Last,
    Variable(String),
    Literal(Document),
    Step(Box<Node>, Step),
    /// `+` or `-` before a value.
    Sign(&'static str, Box<Node>),
    Arithmetic(&'static str, Box<[Node; 2]>),
    Condition(Box<Condition>),
}

pub(super) enum Step {
    Member(String),
    AllMembers,
    Descendants,
    AllElements,
    /// Positions, or ranges of them.
    Elements(Vec<(Node, Option<Node>)>),
    Filter(Box<Condition>),
    Method(String),
}

pub(super) enum Condition {
    Compare(&'static str, [Node; 2]),
    StartsWith([Node; 2]),
    Like(Node, fancy_regex::Regex),
    Exists(Node),
    And(Box<[Condition; 2]>),
    Or(Box<[Condition; 2]>),
    Not(Box<Condition>),
    IsUnknown(Box<Condition>),
}

pub(super) fn parse_path(text: &str) -> Result<Path> {
    let mut parser = Parser { rest: text, nodes: 0, depth: 0 };
    let is_strict = !parser.take("lax") && parser.take("strict");
    let root = parser.parse_or()?;
    if parser.rest.trim().is_empty() { Ok(Path { is_strict, root }) } else { reject_path() }
}

fn reject_path<T>() -> Result<T> {
    failed("a JSON path is not valid: it is written like `$.a[0] ? (@.b > 1)`")
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

fn expect_condition(node: Node) -> Result<Condition> {
    if let Node::Condition(condition) = node { Ok(*condition) } else { reject_path() }
}

fn wrap(condition: Condition) -> Node {
    Node::Condition(Box::new(condition))
}

struct Parser<'a> {
    rest: &'a str,
    nodes: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        let rest = rest.filter(|rest| !(token.ends_with(is_word) && rest.starts_with(is_word)));
        rest.inspect(|rest| self.rest = rest).is_some()
    }

    fn take_any(&mut self, tokens: &[&'static str]) -> Option<&'static str> {
        tokens.iter().copied().find(|token| self.take(token))
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|letter| !belongs(letter)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.take(token) { Ok(()) } else { reject_path() }
    }

    fn count_node(&mut self) -> Result<()> {
        self.nodes += 1;
        if self.nodes > NODES_MAX {
            unsupported(format_args!("a JSON path of more than {NODES_MAX} parts"))
        } else {
            Ok(())
        }
    }

    fn parse_or(&mut self) -> Result<Node> {
        let mut left = self.parse_and()?;
        while self.take("||") {
            left = wrap(Condition::Or(Box::new([expect_condition(left)?, expect_condition(self.parse_and()?)?])));
        }
        Ok(left)
    }

    fn parse_and(&mut self) -> Result<Node> {
        let mut left = self.parse_comparison()?;
        while self.take("&&") {
            left =
                wrap(Condition::And(Box::new([expect_condition(left)?, expect_condition(self.parse_comparison()?)?])));
        }
        Ok(left)
    }

    fn parse_comparison(&mut self) -> Result<Node> {
        let left = self.parse_sum()?;
        Ok(wrap(if let Some(operator) = self.take_any(&COMPARISONS) {
            Condition::Compare(operator, [left, self.parse_sum()?])
        } else if self.take("starts") {
            self.expect("with")?;
            Condition::StartsWith([left, self.parse_value()?])
        } else if self.take("like_regex") {
            let pattern = self.parse_string()?;
            let letters = if self.take("flag") { self.parse_string()? } else { String::new() };
            // These are the flags of XQuery, where a dot matches a newline only with `s`.
            let lines = match (letters.contains('s'), letters.contains('m')) {
                (false, false) => "p",
                (false, true) => "n",
                (true, false) => "s",
                (true, true) => "w",
            };
            Condition::Like(left, compile(&pattern, Flags::parse(&(letters + lines))?)?)
        } else if self.take("is") {
            self.expect("unknown")?;
            Condition::IsUnknown(Box::new(expect_condition(left)?))
        } else {
            return Ok(left);
        }))
    }

    fn parse_sum(&mut self) -> Result<Node> {
        let mut left = self.parse_product()?;
        while let Some(operator) = self.take_any(&["+", "-"]) {
            left = Node::Arithmetic(operator, Box::new([left, self.parse_product()?]));
        }
        Ok(left)
    }

    fn parse_product(&mut self) -> Result<Node> {
        let mut left = self.parse_steps()?;
        while let Some(operator) = self.take_any(&["*", "/", "%"]) {
            left = Node::Arithmetic(operator, Box::new([left, self.parse_steps()?]));
        }
        Ok(left)
    }

    fn parse_steps(&mut self) -> Result<Node> {
        if self.depth == DEPTH_MAX {
            return unsupported(format_args!("a JSON path of more than {DEPTH_MAX} levels"));
        }
        self.depth += 1;
        let node = self.parse_signed_steps();
        self.depth -= 1;
        node
    }

    fn parse_signed_steps(&mut self) -> Result<Node> {
        self.count_node()?;
        if let Some(sign) = self.take_any(&["+", "-"]) {
            return Ok(Node::Sign(sign, Box::new(self.parse_steps()?)));
        }
        let mut node = self.parse_value()?;
        while let Some(start) = self.take_any(&[".", "[", "?"]) {
            self.count_node()?;
            let step = match start {
                "." => self.parse_member()?,
                "[" => self.parse_elements()?,
                _ => Step::Filter(Box::new(expect_condition(self.parse_brackets()?)?)),
            };
            node = Node::Step(Box::new(node), step);
        }
        Ok(node)
    }

    fn parse_brackets(&mut self) -> Result<Node> {
        self.expect("(")?;
        let inner = self.parse_or()?;
        self.expect(")").map(|()| inner)
    }

    fn parse_value(&mut self) -> Result<Node> {
        self.rest = self.rest.trim_start();
        Ok(match self.take_any(&["$", "@", "!", "exists", "last", "true", "false", "null"]) {
            Some("$") if self.rest.starts_with('"') => Node::Variable(self.parse_string()?),
            Some("$") if self.rest.starts_with(is_word) => Node::Variable(self.take_while(is_word).to_owned()),
            Some("$") => Node::Root,
            Some("@") => Node::Current,
            Some("!") => wrap(Condition::Not(Box::new(expect_condition(self.parse_steps()?)?))),
            Some("exists") => wrap(Condition::Exists(self.parse_brackets()?)),
            Some("last") => Node::Last,
            Some(word) => Node::Literal(Document::parse(word)?),
            None if self.rest.starts_with('"') => Node::Literal(Document::Text(self.parse_string()?)),
            None if self.rest.starts_with('(') => self.parse_brackets()?,
            None => {
                let number = self.take_while(|letter| letter.is_ascii_digit() || ".eE".contains(letter));
                Node::Literal(Document::parse(number).or_else(|_| reject_path())?)
            }
        })
    }

    fn parse_member(&mut self) -> Result<Step> {
        Ok(match self.take_any(&["**", "*"]) {
            Some("*") => Step::AllMembers,
            Some(_) if self.take("{") => return unsupported("levels after `**` in a JSON path"),
            Some(_) => Step::Descendants,
            None if self.rest.starts_with('"') => Step::Member(self.parse_string()?),
            None => match self.take_while(is_word) {
                "" => return reject_path(),
                name if !self.take("(") => Step::Member(name.to_owned()),
                name @ ("type" | "size" | "double" | "abs" | "floor" | "ceiling") => {
                    self.expect(")").map(|()| Step::Method(name.to_owned()))?
                }
                _ => {
                    return unsupported(
                        "a method in a JSON path other than type, size, double, abs, floor and ceiling",
                    );
                }
            },
        })
    }

    fn parse_elements(&mut self) -> Result<Step> {
        if self.take("*") {
            return self.expect("]").map(|()| Step::AllElements);
        }
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.take(",") {
            ranges.push((self.parse_sum()?, self.take("to").then(|| self.parse_sum()).transpose()?));
        }
        self.expect("]").map(|()| Step::Elements(ranges))
    }

    fn parse_string(&mut self) -> Result<String> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { return reject_path() };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_is_no_path_is_rejected() {
        for wrong in [
            "",
            "a",
            "$.",
            "$[",
            "$ ? (1)",
            "$ ? @ > 1",
            "$.a &&",
            "$.keyvalue()",
            &"(".repeat(100_000),
            &"-".repeat(100_000),
        ] {
            assert!(parse_path(wrong).is_err(), "{wrong:.20}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn brackets_change_no_verdict(text in r#"\$(\.a|\.\*|\[0\]|\[|\]| \? \(@ > 1\)|"é"| == 1| \+ 2| to |last|\(|!){0,6}"#) {
            prop_assert_eq!(parse_path(&text).is_ok(), parse_path(&format!("({text})")).is_ok());
        }
    }
}
