//! Evaluates SQL/JSON paths. In the default, lax mode, arrays are unwrapped where single values are expected, and what is
//! missing is no error.

mod parse;

use std::{borrow::Cow, cell::Cell};

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::common::{DataFusionError, Result};

use self::parse::{Condition, Node, Step, parse_path};
use super::document::{Document, Key};
use crate::{
    error::external,
    functions::{
        arguments::Arguments,
        call::{
            Gives,
            Kind::{Boolean, Text},
            Scalar, failed, form, scalar, unsupported,
        },
        growth::Growth::Arguments as Times,
        regex::{TEXTS, test_match},
    },
    limits::stop::check,
};

/// Most steps for one document, and for each of its bytes.
const STEPS_MAX: usize = 10_000;
const BYTE_STEPS_MAX: usize = 16;
/// Most bytes of a result for each byte of the document and the path.
const GROWTH_MAX: usize = 32;
/// Decimal places of a quotient.
const QUOTIENT_SCALE: u32 = 16;

macro_rules! query {
    ($name:literal, $gives:expr, $call:expr) => {
        scalar!(Times(4 * GROWTH_MAX as u64), $name =>
            form(&[Text, Text], $gives, $call),
            form(&[Text, Text, Text], $gives, $call),
            form(&[Text, Text, Text, Boolean], $gives, $call))
    };
}

pub(in crate::functions) static FUNCTIONS: [Scalar; 4] = [
    query!("jsonb_path_exists", Gives::Always(DataType::Boolean), |args| {
        let run = run_paths(args, Wanted::AnyItem);
        args.booleans(|row| run(row)?.map(|(items, is_whole)| is_whole.then_some(!items.is_empty())).transpose())
    }),
    query!("jsonb_path_match", Gives::Always(DataType::Boolean), test_matches),
    query!("jsonb_path_query_array", Gives::Jsonb, |args| {
        let run = run_paths(args, Wanted::AllItems);
        args.texts(|row| Some(run(row)?.map(|(items, _)| format!("[{}]", items.join(", ")))))
    }),
    query!("jsonb_path_query_first", Gives::Jsonb, |args| {
        let run = run_paths(args, Wanted::AllItems);
        args.texts(|row| run(row)?.map(|(items, _)| items.into_iter().next()).transpose())
    }),
];

pub(in crate::functions) static INTERNAL: [Scalar; 1] = [query!("jsonb_path_values", TEXTS, |args| {
    let run = run_paths(args, Wanted::AllItems);
    args.text_lists(|row| Some(run(row)?.map(|(items, _)| items.into_iter().map(Some).collect())))
})];

fn test_matches(args: &Arguments) -> Result<ArrayRef> {
    let run = run_paths(args, Wanted::AllItems);
    args.booleans(|row| {
        let truth = run(row)?.and_then(|(items, _)| match &items[..] {
            [item] if matches!(item.as_str(), "true" | "false" | "null") => Ok(item.parse().ok()),
            _ if args.boolean(3, row) == Some(true) => Ok(None),
            _ => failed("the path of `jsonb_path_match` returns no single boolean"),
        });
        truth.transpose()
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    AllItems,
    /// In lax mode, an error after the first item does not count.
    AnyItem,
}

/// The items of a row as JSON, and false if the path was ended by an error that the fourth argument silences.
fn run_paths(args: &Arguments, wanted: Wanted) -> impl Fn(usize) -> Option<Result<(Vec<String>, bool)>> {
    let paths = args.parse_texts(1, parse_path);
    move |row| {
        let (text, variables) = (args.text(0, row)?, args.optional(2, "{}", |arg| args.text(arg, row))?);
        let (path, is_silent) = (paths.find(row)?, args.optional(3, false, |arg| args.boolean(arg, row))?);
        let bytes = text.len() + variables.len() + args.text(1, row)?.len();
        Some(path.and_then(|path| {
            let (root, Document::Object(variables)) = (Document::parse(text)?, Document::parse(variables)?) else {
                return failed("the variables of a JSON path are an object");
            };
            let steps = Cell::new(STEPS_MAX + BYTE_STEPS_MAX * bytes);
            let scope = Scope {
                root: &root,
                variables: &variables,
                steps: &steps,
                current: &root,
                last: None,
                is_strict: path.is_strict,
            };
            let mut items = Vec::new();
            let is_whole = match scope.search(&path.root, wanted, &mut items) {
                Ok(()) => true,
                Err(Fault::Data(_)) if is_silent => false,
                Err(Fault::Data(message)) => return failed(format!("a JSON path {message}")),
                Err(Fault::Fatal(error)) => return Err(error),
            };
            Ok((write_items(&items, GROWTH_MAX * bytes)?, is_whole))
        }))
    }
}

fn write_items(items: &[Item<'_>], mut bytes_left: usize) -> Result<Vec<String>> {
    let written = items.iter().map(|item| item.to_string()).map(|text| {
        bytes_left = bytes_left.saturating_sub(text.len());
        if bytes_left > 0 {
            Ok(text)
        } else {
            unsupported(format_args!("a JSON path that returns {GROWTH_MAX} times its input"))
        }
    });
    written.collect()
}

enum Fault {
    /// The document does not fit the path. A condition is then unknown.
    Data(&'static str),
    Fatal(DataFusionError),
}

impl From<DataFusionError> for Fault {
    fn from(error: DataFusionError) -> Self {
        Self::Fatal(error)
    }
}

/// Only scalars are ever computed, and owned.
type Item<'a> = Cow<'a, Document>;
type Items<'a> = Result<Vec<Item<'a>>, Fault>;

#[derive(Clone, Copy)]
struct Scope<'a> {
    root: &'a Document,
    variables: &'a std::collections::BTreeMap<Key, Document>,
    steps: &'a Cell<usize>,
    current: &'a Document,
    /// The last position of the array whose subscript is computed.
    last: Option<i128>,
    is_strict: bool,
}

impl<'a> Scope<'a> {
    fn spend(self, steps: usize) -> Result<(), Fault> {
        self.steps.set(self.steps.get().saturating_sub(steps));
        Ok(if self.steps.get() > 0 { check() } else { unsupported("a JSON path that visits a document so often") }?)
    }

    fn search(self, node: &'a Node, wanted: Wanted, found: &mut Vec<Item<'a>>) -> Result<(), Fault> {
        match self.collect(node, found) {
            Err(Fault::Data(_)) if wanted == Wanted::AnyItem && !self.is_strict && !found.is_empty() => Ok(()),
            outcome => outcome,
        }
    }

    /// Adds the items of a node to `found`. Those before an error stay there.
    fn collect(self, node: &'a Node, found: &mut Vec<Item<'a>>) -> Result<(), Fault> {
        self.spend(1)?;
        let item = match node {
            Node::Root => Cow::Borrowed(self.root),
            Node::Current => Cow::Borrowed(self.current),
            Node::Literal(value) => Cow::Borrowed(value),
            Node::Last => {
                Number(self.last.map_or_else(|| failed("`last` stands outside of a subscript"), Ok)?, 0).into()
            }
            Node::Variable(name) => {
                let value = self.variables.get(&Key::new(name));
                Cow::Borrowed(value.map_or_else(|| failed("a JSON path names a variable that is not given"), Ok)?)
            }
            Node::Step(parent, step) => return self.collect_step(parent, step, found),
            Node::Sign(sign, value) => {
                for item in self.unwrap(value)? {
                    found.push(Number(0, 0).combine(sign, Number::read(&item)?)?.into());
                }
                return Ok(());
            }
            Node::Arithmetic(operator, sides) => {
                self.compute(&sides[0])?.combine(operator, self.compute(&sides[1])?)?.into()
            }
            Node::Condition(condition) => Cow::Owned(self.test(condition)?.map_or(Document::Null, Document::Boolean)),
        };
        found.push(item);
        Ok(())
    }

    fn collect_step(self, parent: &'a Node, step: &'a Step, found: &mut Vec<Item<'a>>) -> Result<(), Fault> {
        // Descendants are of all kinds, so that what follows them fits only some.
        let is_tolerant = !self.is_strict || matches!(parent, Node::Step(_, Step::Descendants));
        let takes_arrays = matches!(step, Step::Descendants | Step::AllElements | Step::Elements(_))
            || matches!(step, Step::Method(name) if name == "type" || name == "size");
        let mut parents = Vec::new();
        let outcome = self.collect(parent, &mut parents);
        for parent in parents {
            let starts = if takes_arrays { vec![parent] } else { self.open_array(parent) };
            for start in starts {
                let items = self.follow(start, step, is_tolerant)?;
                self.spend(items.len())?;
                found.extend(items);
            }
        }
        outcome
    }

    /// In lax mode, an array stands for its elements.
    fn open_array(self, item: Item<'a>) -> Vec<Item<'a>> {
        match item {
            Cow::Borrowed(Document::Array(elements)) if !self.is_strict => elements.iter().map(Cow::Borrowed).collect(),
            item => vec![item],
        }
    }

    fn unwrap(self, node: &'a Node) -> Items<'a> {
        let mut items = Vec::new();
        self.collect(node, &mut items)?;
        Ok(items.into_iter().flat_map(|item| self.open_array(item)).collect())
    }

    fn compute(self, node: &'a Node) -> Result<Number, Fault> {
        match &self.unwrap(node)?[..] {
            [item] => Number::read(item),
            _ => Err(Fault::Data("computes with other than one number")),
        }
    }

    fn follow(self, item: Item<'a>, step: &'a Step, is_tolerant: bool) -> Items<'a> {
        let miss = |message| if is_tolerant { Ok(Vec::new()) } else { Err(Fault::Data(message)) };
        match (step, item) {
            (Step::Member(name), Cow::Borrowed(Document::Object(members))) => match members.get(&Key::new(name)) {
                Some(value) => Ok(vec![Cow::Borrowed(value)]),
                None => miss("names a key that an object lacks"),
            },
            (Step::AllMembers, Cow::Borrowed(Document::Object(members))) => {
                Ok(members.values().map(Cow::Borrowed).collect())
            }
            (Step::Member(_) | Step::AllMembers, _) => miss("takes a member of what is no object"),
            (Step::Descendants, Cow::Borrowed(item)) => Ok(list_descendants(item)),
            (Step::AllElements, Cow::Borrowed(Document::Array(elements))) => {
                Ok(elements.iter().map(Cow::Borrowed).collect())
            }
            (Step::Elements(ranges), Cow::Borrowed(Document::Array(elements))) => {
                self.select(elements, ranges, is_tolerant)
            }
            (Step::AllElements | Step::Elements(_), _) if self.is_strict => {
                miss("takes an element of what is no array")
            }
            (Step::Elements(ranges), Cow::Borrowed(item)) => {
                self.select(std::slice::from_ref(item), ranges, is_tolerant)
            }
            (Step::Descendants | Step::AllElements | Step::Elements(_), item) => Ok(vec![item]),
            (Step::Filter(condition), item) => {
                let passes = Scope { current: &item, ..self }.test(condition)? == Some(true);
                Ok(passes.then_some(item).into_iter().collect())
            }
            (Step::Method(name), item) => Ok(vec![match (name.as_str(), &*item) {
                ("type", item) => Cow::Owned(Document::Text(item.name_type().to_owned())),
                ("size", Document::Array(elements)) => Number(elements.len() as i128, 0).into(),
                ("size", _) if self.is_strict => return miss("takes the size of what is no array"),
                ("size", _) => Number(1, 0).into(),
                ("double", Document::Text(text)) => {
                    Number::read(&Document::parse(text).unwrap_or(Document::Null))?.into()
                }
                (name, item) => Number::read(item)?.apply(name).into(),
            }]),
        }
    }

    fn select(self, elements: &'a [Document], ranges: &'a [(Node, Option<Node>)], is_tolerant: bool) -> Items<'a> {
        let (last, mut found) = (elements.len() as i128 - 1, Vec::new());
        let locate = |node| Scope { last: Some(last), ..self }.compute(node).map(Number::truncate);
        for (from, to) in ranges {
            let (from, to) = (locate(from)?, locate(to.as_ref().unwrap_or(from))?);
            let is_too_large = i32::try_from(from).is_err() || i32::try_from(to).is_err();
            if is_too_large || !is_tolerant && (from < 0 || from > to || to > last) {
                return Err(Fault::Data("takes an element outside of an array"));
            }
            found.extend((from.max(0)..=to.min(last)).map(|at| Cow::Borrowed(&elements[at as usize])));
        }
        Ok(found)
    }

    /// `None` is unknown.
    fn test(self, condition: &'a Condition) -> Result<Option<bool>, Fault> {
        let truth = match condition {
            Condition::And(sides) | Condition::Or(sides) => {
                let decisive = Some(matches!(condition, Condition::Or(_)));
                let (left, right) = (self.test(&sides[0])?, self.test(&sides[1])?);
                Ok(if left == decisive || right == decisive { decisive } else { left.and(right) })
            }
            Condition::Not(inner) => Ok(self.test(inner)?.map(|truth| !truth)),
            Condition::IsUnknown(inner) => Ok(Some(self.test(inner)?.is_none())),
            Condition::Exists(node) => {
                let mut items = Vec::new();
                self.search(node, Wanted::AnyItem, &mut items).map(|()| Some(!items.is_empty()))
            }
            Condition::Compare(operator, sides) => {
                self.test_pairs(sides, &|left, right| compare(operator, left, right))
            }
            Condition::StartsWith(sides) => self.test_pairs(sides, &|left, right| match (left, right) {
                (Document::Text(text), Document::Text(start)) => Some(text.starts_with(start)),
                _ => None,
            }),
            Condition::Like(node, regex) => self.unwrap(node).and_then(|items| {
                let each = items.iter().map(|item| {
                    if let Document::Text(text) = &**item { test_match(regex, text).map(Some) } else { Ok(None) }
                });
                Ok(self.combine_truths(&each.collect::<Result<Vec<_>>>()?))
            }),
        };
        if let Err(Fault::Data(_)) = truth { Ok(None) } else { truth }
    }

    fn test_pairs(
        self,
        [left, right]: &'a [Node; 2],
        test: &dyn Fn(&Document, &Document) -> Option<bool>,
    ) -> Result<Option<bool>, Fault> {
        let (left, right) = (self.unwrap(left)?, self.unwrap(right)?);
        self.spend(left.len().saturating_mul(right.len()))?;
        let pairs = left.iter().flat_map(|left| right.iter().map(move |right| test(left, right)));
        Ok(self.combine_truths(&pairs.collect::<Vec<_>>()))
    }

    /// One true item is enough, but in strict mode not beside an unknown one.
    fn combine_truths(self, truths: &[Option<bool>]) -> Option<bool> {
        let (is_true, is_unknown) = (truths.contains(&Some(true)), truths.contains(&None));
        (!is_unknown || is_true && !self.is_strict).then_some(is_true)
    }
}

fn list_descendants(item: &Document) -> Vec<Item<'_>> {
    let (mut found, mut open) = (Vec::new(), vec![item]);
    while let Some(next) = open.pop() {
        found.push(Cow::Borrowed(next));
        match next {
            Document::Array(elements) => open.extend(elements.iter().rev()),
            Document::Object(members) => open.extend(members.values().rev()),
            _ => {}
        }
    }
    found
}

fn compare(operator: &str, left: &Document, right: &Document) -> Option<bool> {
    let is_inequality = matches!(operator, "!=" | "<>");
    let Some(order) = left.compare_scalar(right) else {
        return [left, right].iter().any(|side| matches!(side, Document::Null)).then_some(is_inequality);
    };
    Some(match order {
        _ if is_inequality => order.is_ne(),
        std::cmp::Ordering::Equal => operator.ends_with('='),
        std::cmp::Ordering::Less => operator.starts_with('<'),
        std::cmp::Ordering::Greater => operator.starts_with('>'),
    })
}

/// Digits, and how many of them are decimal places.
#[derive(Clone, Copy)]
struct Number(i128, u32);

fn report_overflow() -> Fault {
    Fault::Fatal(external(crate::error::unsupported("computing with more than 38 digits in a JSON path")))
}

impl Number {
    fn read(item: &Document) -> Result<Self, Fault> {
        let Document::Number(text) = item else { return Err(Fault::Data("computes with what is no number")) };
        let places = text.split_once('.').map_or(0, |(_, places)| places.len() as u32);
        Ok(Self(text.replace('.', "").parse().ok().filter(|_| places < 38).ok_or_else(report_overflow)?, places))
    }

    fn truncate(self) -> i128 {
        self.0 / 10_i128.pow(self.1)
    }

    fn apply(self, method: &str) -> Self {
        match method {
            "abs" => Self(self.0.saturating_abs(), self.1),
            "floor" => Self(self.0.div_euclid(10_i128.pow(self.1)), 0),
            "ceiling" => Self(-self.0.saturating_neg().div_euclid(10_i128.pow(self.1)), 0),
            _ => self,
        }
    }

    fn combine(self, operator: &str, other: Self) -> Result<Self, Fault> {
        if other.0 == 0 && matches!(operator, "/" | "%") {
            return Err(Fault::Data("divides by zero"));
        }
        let scale = self.1.max(other.1);
        let widen = |digits: i128, places: u32| digits.checked_mul(10_i128.checked_pow(places)?);
        let exact = || {
            let (left, right) = (widen(self.0, scale - self.1)?, widen(other.0, scale - other.1)?);
            Some(match operator {
                "+" => Self(left.checked_add(right)?, scale),
                "-" => Self(left.checked_sub(right)?, scale),
                "%" => Self(left.checked_rem(right)?, scale),
                "*" => Self(self.0.checked_mul(other.0)?, Some(self.1 + other.1).filter(|places| *places < 38)?),
                _ => {
                    let finer = widen(left, QUOTIENT_SCALE + 1)?.checked_div(right)?;
                    Self(finer.checked_add(5 * finer.signum())? / 10, QUOTIENT_SCALE)
                }
            })
        };
        exact().ok_or_else(report_overflow)
    }
}

impl From<Number> for Item<'_> {
    fn from(Number(digits, places): Number) -> Self {
        let (sign, all) =
            (if digits < 0 { "-" } else { "" }, format!("{:01$}", digits.unsigned_abs(), places as usize + 1));
        let (whole, fraction) = all.split_at(all.len() - places as usize);
        Cow::Owned(Document::Number(format!("{sign}{whole}{}{fraction}", if places > 0 { "." } else { "" })))
    }
}
