//! How our scalar functions are declared and turned into DataFusion's: a function has a name, the argument types that
//! it accepts, and a Rust function that computes a batch.
//!
//! INVARIANT: a function is called with exactly the types that one of its forms accepts, and returns the type that the
//! form declares.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::ArrayRef,
    compute::cast,
    datatypes::{DataType, Field, FieldRef, IntervalUnit, TimeUnit},
};
use datafusion::{
    common::{Result, ScalarValue, plan_err},
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        simplify::{ExprSimplifyResult, SimplifyContext},
        type_coercion::binary::comparison_coercion,
    },
};
use greylag_protocol::{
    ErrorCode, MeshError,
    postgres::VECTOR,
    text::json::{is_jsonb, mark_jsonb, marked_as},
};

use super::{
    arguments::Arguments,
    growth::Growth,
    json,
    texts::name_type,
    zones::{LOCAL, instant_type},
};
use crate::error::external;

/// The type of an argument.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Text,
    Integer,
    Double,
    Real,
    Decimal,
    Date,
    /// With or without time zone.
    Timestamp,
    /// A timestamp without time zone.
    Local,
    /// A timestamp with time zone.
    Instant,
    Time,
    Interval,
    Boolean,
    Bytes,
    List,
    /// A list of texts.
    Texts,
    /// A list whose elements get one type with all other arguments of this kind and of the next.
    Elements,
    Element,
    Any,
}

/// One signature of a function: its arguments, its result type, and its implementation.
pub(crate) struct Form {
    pub(super) takes: &'static [Kind],
    /// Whether the last argument may be omitted or repeated any number of times.
    pub(super) repeats: bool,
    pub(super) gives: Gives,
    pub(super) call: fn(&Arguments) -> Result<ArrayRef>,
}

/// Declares a function with its memory growth, its names and its forms.
macro_rules! scalar {
    ($growth:expr, $($name:literal),+ => $($form:expr),+ $(,)?) => {
        Scalar { names: &[$($name),+], growth: $growth, forms: &[$($form),+], instead: None }
    };
}
pub(crate) use scalar;

/// A form with exactly these arguments.
pub(crate) const fn form(takes: &'static [Kind], gives: Gives, call: fn(&Arguments) -> Result<ArrayRef>) -> Form {
    Form { takes, repeats: false, gives, call }
}

/// A form whose last argument may be omitted or repeated any number of times.
pub(super) const fn repeating(takes: &'static [Kind], gives: Gives, call: fn(&Arguments) -> Result<ArrayRef>) -> Form {
    Form { takes, repeats: true, gives, call }
}

/// The type of a result.
pub(crate) enum Gives {
    Always(DataType),
    /// Text that holds JSON: it is not quoted when it is inserted into other JSON.
    Json,
    /// The same in the notation of `jsonb`.
    Jsonb,
    /// `jsonb` if the first argument is, otherwise `json`.
    SameJson,
    /// Text that PostgreSQL's clients read as an `int2vector`.
    Vector,
    /// Derived from the types of the arguments.
    Computed(fn(&[DataType]) -> Result<DataType>),
}

/// Returns an equivalent expression for a call with these arguments, if there is one.
pub(super) type Instead = fn(&[Expr], &SimplifyContext) -> Result<Option<Expr>>;

/// A scalar function of ours.
pub(crate) struct Scalar {
    /// Its name, followed by aliases.
    pub(crate) names: &'static [&'static str],
    pub(crate) growth: Growth,
    pub(crate) forms: &'static [Form],
    /// Rewrites a call as an equivalent expression without this function, where possible.
    pub(crate) instead: Option<Instead>,
}

impl Scalar {
    /// The primary name, which is used everywhere else.
    pub(crate) fn name(&self) -> &'static str {
        self.names.first().copied().unwrap_or_default()
    }

    pub(crate) fn function(&'static self) -> ScalarUDF {
        ScalarUDF::new_from_impl(Function {
            scalar: self,
            aliases: self.names.iter().skip(1).map(ToString::to_string).collect(),
            signature: Signature::user_defined(Volatility::Immutable),
        })
    }

    /// The declaration behind a function, if it is one of these.
    pub(crate) fn find(function: &ScalarUDF) -> Option<&'static Self> {
        function.inner().downcast_ref::<Function>().map(|function| function.scalar)
    }

    pub(super) fn accepts(&self, types: &[DataType]) -> bool {
        self.forms.iter().any(|form| form.fit(types).is_some())
    }

    pub(crate) fn gives_jsonb(&self) -> bool {
        self.forms.iter().all(|form| matches!(form.gives, Gives::Jsonb))
    }

    /// Whether the result is JSON of either type.
    pub(crate) fn gives_document(&self) -> bool {
        self.forms.iter().all(|form| matches!(form.gives, Gives::Json | Gives::Jsonb | Gives::SameJson))
    }

    /// The form that fits best, and the types to which its arguments are cast.
    fn form(&self, types: &[DataType]) -> Result<(&Form, Vec<DataType>)> {
        let fitting = self.forms.iter().filter_map(|form| form.fit(types).map(|(cost, types)| (cost, form, types)));
        match fitting.min_by_key(|(cost, ..)| *cost) {
            Some((_, form, types)) => Ok((form, types)),
            None => {
                let types: Vec<String> = types.iter().map(name_type).collect();
                plan_err!("function `{}` does not take ({})", self.name(), types.join(", "))
            }
        }
    }
}

impl Form {
    /// The cost of converting arguments of these types, and the types they are cast to. `None` if they do not fit.
    fn fit(&self, types: &[DataType]) -> Option<(u32, Vec<DataType>)> {
        let least = self.takes.len() - usize::from(self.repeats);
        if types.len() < least || (types.len() > self.takes.len() && !self.repeats) {
            return None;
        }
        let kinds = self.takes.iter().chain(self.takes.last().into_iter().cycle());
        let fitted: Vec<(u32, DataType)> =
            types.iter().zip(kinds).map(|(data_type, kind)| kind.fit(data_type)).collect::<Option<_>>()?;
        let cost = fitted.iter().map(|(cost, _)| cost).sum();
        Some((cost, self.unite_elements(fitted.into_iter().map(|(_, fitted)| fitted).collect())?))
    }

    /// A text beside other elements is read as one of them, or as a list of them.
    fn unite_elements(&self, mut types: Vec<DataType>) -> Option<Vec<DataType>> {
        let mut common: Option<DataType> = None;
        for (kind, data_type) in self.takes.iter().zip(&types) {
            let element = match (kind, data_type) {
                (Kind::Elements, DataType::List(item)) => item.data_type(),
                (Kind::Elements, _) => &DataType::Null,
                (Kind::Element, element) => element,
                _ => continue,
            };
            common = Some(match common {
                Some(known) if element.is_null() || element.is_string() && !known.is_null() => known,
                Some(known)
                    if known != *element && known.is_numeric() && (known.is_floating() || element.is_floating()) =>
                {
                    if [&known, element].contains(&&DataType::Float64) { DataType::Float64 } else { DataType::Float32 }
                }
                Some(known) if !known.is_null() && !known.is_string() => comparison_coercion(&known, element)?,
                _ => element.clone(),
            });
        }
        let Some(common) = common.map(|common| if common.is_null() { DataType::Utf8 } else { common }) else {
            return Some(types);
        };
        for (kind, data_type) in self.takes.iter().zip(&mut types) {
            match kind {
                Kind::Elements => *data_type = DataType::new_list(common.clone(), true),
                Kind::Element => *data_type = common.clone(),
                _ => {}
            }
        }
        Some(types)
    }
}

impl Kind {
    /// The cost is 0 for the type itself and higher for a conversion.
    fn fit(self, data_type: &DataType) -> Option<(u32, DataType)> {
        use DataType::{
            Date32, Date64, Decimal128, Duration, FixedSizeList, Float16, Float32, Float64, Int8, Int16, Int32, Int64,
            LargeList, LargeUtf8, List, Null, UInt8, UInt16, UInt32, UInt64, Utf8, Utf8View,
        };
        let text = matches!(data_type, Utf8 | LargeUtf8 | Utf8View);
        Some(match (self, data_type) {
            (Self::Any | Self::Element, other) => (0, other.clone()),
            (Self::Text, Utf8 | LargeUtf8 | Utf8View) => (0, data_type.clone()),
            (Self::Text, Null) => (1, Utf8),
            (Self::Integer, Int64) => (0, Int64),
            (Self::Integer, Int8 | Int16 | Int32 | UInt8 | UInt16 | UInt32 | UInt64 | Null) => (1, Int64),
            // Such as the result of `extract`.
            (Self::Integer, Decimal128(_, 0)) => (8, Int64),
            // A literal or a parameter without a type.
            (Self::Integer, _) if text => (9, Int64),
            (Self::Double, _) if text => (10, Float64),
            (Self::Boolean, DataType::Boolean | Null) => (0, DataType::Boolean),
            (Self::Boolean, _) if text => (9, DataType::Boolean),
            (Self::Bytes, Null) => (2, DataType::Binary),
            (Self::Bytes, _) if text || data_type.is_binary() => (if text { 9 } else { 0 }, DataType::Binary),
            (Self::Decimal, Decimal128(..) | DataType::Decimal256(..)) => (0, data_type.clone()),
            (Self::Decimal, Null) => (4, Decimal128(20, 0)),
            (Self::Decimal, Int8 | Int16 | Int32 | Int64 | UInt8 | UInt16 | UInt32 | UInt64) => (2, Decimal128(20, 0)),
            (Self::Real, Float32) => (0, Float32),
            (Self::Double, Float64) => (0, Float64),
            (Self::Double, Float16 | Float32 | Null) => (1, Float64),
            (Self::Double, Decimal128(..) | DataType::Decimal256(..)) => (3, Float64),
            (Self::Double, Int8 | Int16 | Int32 | Int64 | UInt8 | UInt16 | UInt32 | UInt64) => (3, Float64),
            (Self::Date, Date32) => (0, Date32),
            (Self::Date, Date64 | Null) => (1, Date32),
            (Self::Date, _) if text => (6, Date32),
            (Self::Timestamp, DataType::Timestamp(..))
            | (Self::Local, DataType::Timestamp(_, None))
            | (Self::Instant, DataType::Timestamp(_, Some(_))) => (0, data_type.clone()),
            (Self::Timestamp | Self::Local, Date32 | Date64 | Null) => (1, LOCAL),
            (Self::Timestamp | Self::Local, _) if text => (5, LOCAL),
            (Self::Instant, Date32 | Date64 | Null) => (1, instant_type()),
            (Self::Instant, DataType::Timestamp(..)) => (2, instant_type()),
            (Self::Instant, _) if text => (5, instant_type()),
            (Self::Interval, DataType::Interval(IntervalUnit::MonthDayNano)) => (0, data_type.clone()),
            (Self::Interval, DataType::Interval(_) | Duration(_) | Null) => {
                (1, DataType::Interval(IntervalUnit::MonthDayNano))
            }
            (Self::Interval, _) if text => (7, DataType::Interval(IntervalUnit::MonthDayNano)),
            (Self::Time, DataType::Time32(_) | DataType::Time64(_)) => (0, DataType::Time64(TimeUnit::Nanosecond)),
            (Self::Time, Null) => (2, DataType::Time64(TimeUnit::Nanosecond)),
            (Self::List, List(_) | LargeList(_) | FixedSizeList(..)) => (0, data_type.clone()),
            (Self::Texts, List(_) | LargeList(_) | FixedSizeList(..)) => (0, DataType::new_list(Utf8, true)),
            (Self::Texts, _) if text || data_type.is_null() => (8, DataType::new_list(Utf8, true)),
            (Self::Elements, List(item) | LargeList(item) | FixedSizeList(item, _)) => (0, List(Arc::clone(item))),
            (Self::Elements, _) if text || data_type.is_null() => (8, Null),
            _ => return None,
        })
    }
}

/// An error about a function's arguments. The message says what is wrong and contains no values.
pub(super) fn failed<T>(message: impl Into<String>) -> Result<T> {
    Err(external(MeshError::new(ErrorCode::Execution, message)))
}

/// A GL1005 error for something that a function does not support.
pub(crate) fn unsupported<T>(message: impl std::fmt::Display) -> Result<T> {
    Err(external(MeshError::unsupported(format!("{message} is not supported"))))
}

pub(super) fn out_of_range<T>() -> Result<T> {
    failed("a number is out of range")
}

struct Function {
    scalar: &'static Scalar,
    aliases: Vec<String>,
    signature: Signature,
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Function").field(&self.scalar.name()).finish()
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        // Two overloads may have one name.
        std::ptr::eq(self.scalar, other.scalar)
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.scalar.name().hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.scalar.name()
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    /// Operators keep their SQL notation.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let names: Vec<String> = args.iter().map(|arg| arg.schema_name().to_string()).collect();
        Ok(match (json::operator(self.name()), names.as_slice()) {
            (Some(operator), [left, right]) => format!("{left} {operator} {right}"),
            _ => format!("{}({})", self.name(), names.join(",")),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.scalar.form(types).map(|(_, types)| types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match self.scalar.form(types)?.0.gives {
            Gives::Always(ref data_type) => Ok(data_type.clone()),
            Gives::Json | Gives::Jsonb | Gives::SameJson | Gives::Vector => Ok(DataType::Utf8),
            Gives::Computed(of) => of(types),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let field = Field::new(self.name(), self.return_type(&types)?, true);
        Ok(Arc::new(match self.scalar.form(&types)?.0.gives {
            Gives::Jsonb => mark_jsonb(field),
            Gives::SameJson if args.arg_fields.first().is_some_and(|first| is_jsonb(first)) => mark_jsonb(field),
            Gives::Json | Gives::SameJson => json::marked(field),
            Gives::Vector => marked_as(field, VECTOR),
            _ => field,
        }))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let instead = match self.scalar.instead {
            Some(instead) => instead(&args, info)?,
            None => None,
        };
        Ok(match instead {
            Some(expr) => ExprSimplifyResult::Simplified(expr),
            None => ExprSimplifyResult::Original(args),
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let (form, _) = self.scalar.form(&types)?;
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let declared = args.return_type().clone();
        // Arguments have the session's time zone, which a result must not take over.
        let result = cast(&(form.call)(&Arguments::new(args, constant)?)?, &declared)?;
        Ok(if constant {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?)
        } else {
            ColumnarValue::Array(result)
        })
    }
}
