//! The arguments of a function call, row by row, and helpers that build the result column. A constant is stored once,
//! whatever the number of rows.

use std::{cell::RefCell, ops::Range, rc::Rc, sync::Arc};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, ListArray, PrimitiveArray, StringArray,
        StringBuilder, StringViewArray,
    },
    buffer::{NullBuffer, OffsetBuffer, ScalarBuffer},
    compute::cast,
    datatypes::{
        ArrowPrimitiveType, DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float64Type, Int32Type,
        Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, i256,
    },
    error::ArrowError,
};
use datafusion::{
    common::{Result, config::ConfigOptions, internal_err},
    logical_expr::{ColumnarValue, ScalarFunctionArgs},
};
use greylag_protocol::text::zone::Zone;

use super::{
    calendar::Moment,
    call::out_of_range,
    moment_at, text_at,
    zones::{find_session_zone, relabel_type},
};

/// Time zones in which the stored value of a timestamp is the local time.
pub(super) const UTC: [&str; 4] = ["UTC", "+00:00", "Z", "Etc/UTC"];

/// The arguments of one batch.
pub(crate) struct Arguments {
    values: Vec<Value>,
    config: Arc<ConfigOptions>,
    /// Rows to compute: 1 if all arguments are constants.
    pub(super) rows: usize,
}

struct Value {
    array: ArrayRef,
    constant: bool,
    field: FieldRef,
    /// Set for a timestamp with time zone.
    zone: Option<Zone>,
    /// These two repeat parts of `array`, so that reading a row takes no dynamic call.
    nulls: Option<NullBuffer>,
    typed: Typed,
}

/// A column of one of the types that most arguments have.
enum Typed {
    Integers(ScalarBuffer<i64>),
    Doubles(ScalarBuffer<f64>),
    Texts(StringArray),
    Views(StringViewArray),
    Lists(ListArray),
    /// All values of Arrow's type `Null` are NULL.
    Null,
    Other,
}

impl Typed {
    fn of(array: &ArrayRef) -> Self {
        match array.data_type() {
            DataType::Int64 => Self::Integers(array.as_primitive::<Int64Type>().values().clone()),
            DataType::Float64 => Self::Doubles(array.as_primitive::<Float64Type>().values().clone()),
            DataType::Utf8 => Self::Texts(array.as_string().clone()),
            DataType::Utf8View => Self::Views(array.as_string_view().clone()),
            DataType::List(_) => Self::Lists(array.as_list().clone()),
            DataType::Null => Self::Null,
            _ => Self::Other,
        }
    }
}

impl Arguments {
    pub(super) fn new(args: ScalarFunctionArgs, constant: bool) -> Result<Self> {
        let rows = if constant { 1 } else { args.number_rows };
        let fields = args.arg_fields.iter().map(Arc::clone);
        let label = find_session_zone(&args.config_options).map(Zone::write_label);
        let values = args.args.iter().zip(fields).map(|(arg, field)| {
            let constant = matches!(arg, ColumnarValue::Scalar(_));
            let array = match arg {
                ColumnarValue::Array(array) => Arc::clone(array),
                ColumnarValue::Scalar(scalar) => scalar.to_array()?,
            };
            // Whatever writes an instant as text takes the zone from its type.
            let array = match &label {
                Some(label) => cast(&array, &relabel_type(array.data_type(), label))?,
                None => array,
            };
            let zone = match array.data_type() {
                DataType::Timestamp(_, Some(label)) => Some(Zone::parse_label(label).unwrap_or(Zone::UTC)),
                _ => None,
            };
            Ok(Value { nulls: array.nulls().cloned(), typed: Typed::of(&array), array, constant, field, zone })
        });
        Ok(Self { values: values.collect::<Result<_>>()?, config: Arc::clone(&args.config_options), rows })
    }

    /// One other column, such as the elements of a list, as the only argument of a call in the same session.
    pub(super) fn with_column(&self, column: ArrayRef, field: Field) -> Result<Self> {
        let (number_rows, field) = (column.len(), Arc::new(field));
        let (args, arg_fields) = (vec![ColumnarValue::Array(column)], vec![Arc::clone(&field)]);
        let config_options = self.config();
        Self::new(ScalarFunctionArgs { args, arg_fields, number_rows, return_field: field, config_options }, false)
    }

    pub(super) fn config(&self) -> Arc<ConfigOptions> {
        Arc::clone(&self.config)
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    #[inline]
    pub(super) fn is_constant(&self, arg: usize) -> bool {
        self.values.get(arg).is_some_and(|value| value.constant)
    }

    pub(super) fn field(&self, arg: usize) -> Option<&Field> {
        self.values.get(arg).map(|value| value.field.as_ref())
    }

    /// An argument as a column; a constant has one row.
    pub(super) fn column(&self, arg: usize) -> Result<&ArrayRef> {
        match self.values.get(arg) {
            Some(value) => Ok(&value.array),
            None => internal_err!("a function has no argument {arg}"),
        }
    }

    #[inline]
    fn find(&self, arg: usize, row: usize) -> Option<(&Value, usize)> {
        let value = self.values.get(arg)?;
        let row = if value.constant { 0 } else { row };
        let is_null =
            value.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) || matches!(value.typed, Typed::Null);
        (!is_null).then_some((value, row))
    }

    /// An argument's column and the index of the row in it. `None` for NULL and for a missing argument.
    #[inline]
    pub(super) fn place(&self, arg: usize, row: usize) -> Option<(&ArrayRef, usize)> {
        self.find(arg, row).map(|(value, row)| (&value.array, row))
    }

    /// The index of a row in an argument's column.
    #[inline]
    pub(super) fn index(&self, arg: usize, row: usize) -> usize {
        if self.is_constant(arg) { 0 } else { row }
    }

    #[inline]
    pub(super) fn text(&self, arg: usize, row: usize) -> Option<&str> {
        let (value, row) = self.find(arg, row)?;
        match &value.typed {
            Typed::Texts(texts) => Some(texts.value(row)),
            Typed::Views(texts) => Some(texts.value(row)),
            _ => text_at(&value.array, row),
        }
    }

    #[inline]
    pub(super) fn integer(&self, arg: usize, row: usize) -> Option<i64> {
        let (value, row) = self.find(arg, row)?;
        if let Typed::Integers(integers) = &value.typed { Some(integers[row]) } else { None }
    }

    #[inline]
    pub(super) fn double(&self, arg: usize, row: usize) -> Option<f64> {
        let (value, row) = self.find(arg, row)?;
        if let Typed::Doubles(doubles) = &value.typed { Some(doubles[row]) } else { None }
    }

    /// The elements of all lists of an argument, and where those of one row stand among them.
    #[inline]
    pub(super) fn list_places(&self, arg: usize, row: usize) -> Option<(&ArrayRef, Range<usize>)> {
        let (value, row) = self.find(arg, row)?;
        let Typed::Lists(lists) = &value.typed else { return None };
        let ends = lists.value_offsets();
        Some((lists.values(), ends[row] as usize..ends[row + 1] as usize))
    }

    /// The unscaled value of a decimal, and its scale. A wide one is shortened first.
    pub(super) fn decimal(&self, arg: usize, row: usize) -> Option<(i128, i8)> {
        let (array, row) = self.place(arg, row)?;
        if let Some(wide) = array.as_primitive_opt::<Decimal256Type>() {
            return Some(shorten_decimal(wide.value(row), wide.scale()));
        }
        let DataType::Decimal128(_, scale) = array.data_type() else { return None };
        Some((array.as_primitive_opt::<Decimal128Type>()?.value(row), *scale))
    }

    pub(super) fn boolean(&self, arg: usize, row: usize) -> Option<bool> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_boolean_opt()?.value(row))
    }

    pub(super) fn bytes(&self, arg: usize, row: usize) -> Option<&[u8]> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_binary_opt::<i32>()?.value(row))
    }

    /// The elements of a list.
    pub(super) fn list(&self, arg: usize, row: usize) -> Option<ArrayRef> {
        self.list_places(arg, row).map(|(elements, places)| elements.slice(places.start, places.len()))
    }

    /// The elements of a list of texts.
    pub(super) fn list_texts(&self, arg: usize, row: usize) -> Option<Vec<Option<&str>>> {
        let (texts, places) = self.list_places(arg, row)?;
        Some(places.map(|at| text_at(texts, at).filter(|_| texts.is_valid(at))).collect())
    }

    /// An argument that may be left out.
    pub(super) fn optional<T>(&self, arg: usize, default: T, given: impl FnOnce(usize) -> Option<T>) -> Option<T> {
        if arg < self.len() { given(arg) } else { Some(default) }
    }

    /// Parses a text argument, once for each run of equal texts.
    pub(super) fn parse_texts<T, F: Fn(&str) -> Result<T>>(&self, arg: usize, parse: F) -> Parsed<'_, T, F> {
        Parsed { args: self, arg, parse, last: RefCell::new(None) }
    }

    pub(super) fn session_zone(&self) -> Zone {
        find_session_zone(&self.config).unwrap_or(Zone::UTC)
    }

    /// The zone in which a timestamp with time zone is read.
    pub(super) fn zone(&self, arg: usize) -> Option<Zone> {
        self.values.get(arg)?.zone
    }

    /// A date, a timestamp of any unit as local time, or a time, which counts as one on day 0.
    pub(super) fn moment(&self, arg: usize, row: usize) -> Option<Moment> {
        let stored = self.stored_moment(arg, row)?;
        Some(self.zone(arg).map_or(stored, |zone| zone.to_local(stored)))
    }

    /// The same, but in UTC for a timestamp with time zone.
    pub(super) fn stored_moment(&self, arg: usize, row: usize) -> Option<Moment> {
        let (array, row) = self.place(arg, row)?;
        moment_at(array, row)
    }

    pub(super) fn interval(&self, arg: usize, row: usize) -> Option<IntervalMonthDayNano> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(row))
    }

    /// A column with the result of `value` for each row; `None` is NULL.
    pub(super) fn each<T, A>(&self, value: impl Fn(usize) -> Option<Result<T>>) -> Result<ArrayRef>
    where
        A: Array + FromIterator<Option<T>> + 'static,
    {
        let values = (0..self.rows).map(|row| value(row).transpose());
        Ok(Arc::new(values.collect::<Result<A>>()?))
    }

    /// The same for numbers, dates and times, which is several times as fast.
    #[inline]
    pub(super) fn collect_numbers<T: ArrowPrimitiveType>(
        &self,
        value: impl Fn(usize) -> Option<Result<T::Native>>,
    ) -> Result<PrimitiveArray<T>> {
        let mut numbers = vec![T::Native::default(); self.rows];
        let mut nulls: Option<BooleanBufferBuilder> = None;
        for (row, number) in numbers.iter_mut().enumerate() {
            match value(row) {
                Some(found) => *number = found?,
                None => nulls.get_or_insert_with(|| mark_all_valid(self.rows)).set_bit(row, false),
            }
        }
        Ok(PrimitiveArray::new(numbers.into(), nulls.map(|mut nulls| nulls.finish().into())))
    }

    #[inline]
    pub(super) fn numbers<T: ArrowPrimitiveType>(
        &self,
        value: impl Fn(usize) -> Option<Result<T::Native>>,
    ) -> Result<ArrayRef> {
        Ok(Arc::new(self.collect_numbers::<T>(value)?))
    }

    pub(super) fn integers(&self, value: impl Fn(usize) -> Option<Result<i64>>) -> Result<ArrayRef> {
        self.numbers::<Int64Type>(value)
    }

    /// As PostgreSQL's `integer`.
    pub(super) fn counts(&self, value: impl Fn(usize) -> Option<Result<usize>>) -> Result<ArrayRef> {
        self.numbers::<Int32Type>(|row| {
            Some(value(row)?.and_then(|count| count.try_into().or_else(|_| out_of_range())))
        })
    }

    pub(super) fn booleans(&self, value: impl Fn(usize) -> Option<Result<bool>>) -> Result<ArrayRef> {
        self.each::<bool, BooleanArray>(value)
    }

    /// Lists whose elements `make_elements` puts into one column.
    pub(super) fn lists<T>(
        &self,
        value: impl Fn(usize) -> Option<Result<Vec<T>>>,
        make_elements: impl FnOnce(Vec<T>) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        self.write_lists(|row, all| Some(value(row)?.map(|list| all.extend(list))), make_elements)
    }

    /// The same for lists that `write` appends to the elements of the earlier rows. It appends nothing to a NULL.
    pub(super) fn write_lists<T>(
        &self,
        write: impl Fn(usize, &mut Vec<T>) -> Option<Result<()>>,
        make_elements: impl FnOnce(Vec<T>) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        let mut all = Vec::new();
        let mut lengths = Vec::with_capacity(self.rows);
        for row in 0..self.rows {
            let before = all.len();
            let written = write(row, &mut all).transpose()?;
            lengths.push(written.map(|()| all.len() - before));
        }
        make_lists(make_elements(all)?, &lengths)
    }

    pub(super) fn text_lists(&self, value: impl Fn(usize) -> Option<Result<Vec<Option<String>>>>) -> Result<ArrayRef> {
        self.lists(value, make_texts)
    }

    pub(super) fn doubles(&self, value: impl Fn(usize) -> Option<Result<f64>>) -> Result<ArrayRef> {
        self.numbers::<Float64Type>(value)
    }

    pub(super) fn intervals(&self, value: impl Fn(usize) -> Option<Result<IntervalMonthDayNano>>) -> Result<ArrayRef> {
        self.numbers::<IntervalMonthDayNanoType>(value)
    }

    pub(super) fn decimals(
        &self,
        (precision, scale): (u8, i8),
        value: impl Fn(usize) -> Option<Result<i128>>,
    ) -> Result<ArrayRef> {
        let values = self.collect_numbers::<Decimal128Type>(value)?.with_precision_and_scale(precision, scale)?;
        values.validate_decimal_precision(precision)?;
        Ok(Arc::new(values))
    }

    pub(super) fn texts(&self, value: impl Fn(usize) -> Option<Result<String>>) -> Result<ArrayRef> {
        self.copy_texts(value)
    }

    /// The same for texts that may be borrowed, such as parts of an argument.
    pub(super) fn copy_texts<T: AsRef<str>>(&self, value: impl Fn(usize) -> Option<Result<T>>) -> Result<ArrayRef> {
        let mut texts = StringBuilder::with_capacity(self.rows, 0);
        for row in 0..self.rows {
            append_text(&mut texts, value(row).transpose()?.as_ref().map(AsRef::as_ref))?;
        }
        Ok(Arc::new(texts.finish()))
    }

    /// A column of the texts that `write` appends to an empty buffer, which all rows share. `None` is NULL.
    pub(super) fn write_texts(&self, write: impl Fn(usize, &mut String) -> Option<Result<()>>) -> Result<ArrayRef> {
        let mut texts = StringBuilder::with_capacity(self.rows, 0);
        let mut buffer = String::new();
        for row in 0..self.rows {
            buffer.clear();
            let written = write(row, &mut buffer).transpose()?;
            append_text(&mut texts, written.map(|()| buffer.as_str()))?;
        }
        Ok(Arc::new(texts.finish()))
    }
}

fn mark_all_valid(rows: usize) -> BooleanBufferBuilder {
    let mut valid = BooleanBufferBuilder::new(rows);
    valid.append_n(rows, true);
    valid
}

fn append_text(texts: &mut StringBuilder, text: Option<&str>) -> Result<()> {
    check_offset(texts.values_slice().len().saturating_add(text.map_or(0, str::len)))?;
    texts.append_option(text);
    Ok(())
}

/// Drops trailing zeros and decimal places beyond 28 digits, which leaves room to compute, and all digits beyond 38.
fn shorten_decimal(mut digits: i256, mut scale: i8) -> (i128, i8) {
    loop {
        match digits.to_i128() {
            Some(short) if scale <= 0 || short % 10 != 0 && short.unsigned_abs() < 10_u128.pow(28) => {
                return (short, scale);
            }
            _ => (digits, scale) = (digits / i256::from_i128(10), scale.saturating_sub(1)),
        }
    }
}

pub(super) struct Parsed<'a, T, F> {
    args: &'a Arguments,
    arg: usize,
    parse: F,
    last: RefCell<Option<(&'a str, Rc<T>)>>,
}

impl<T, F: Fn(&str) -> Result<T>> Parsed<'_, T, F> {
    /// `None` for NULL.
    pub(super) fn find(&self, row: usize) -> Option<Result<Rc<T>>> {
        let (text, mut last) = (self.args.text(self.arg, row)?, self.last.borrow_mut());
        if let Some((_, parsed)) = last.as_ref().filter(|(known, _)| *known == text) {
            return Some(Ok(Rc::clone(parsed)));
        }
        Some((self.parse)(text).map(|parsed| Rc::clone(&last.insert((text, Rc::new(parsed))).1)))
    }
}

pub(super) fn make_texts(texts: Vec<Option<String>>) -> Result<ArrayRef> {
    check_offset(texts.iter().flatten().map(String::len).sum())?;
    Ok(Arc::new(StringArray::from(texts)))
}

/// Divides a column into lists of these lengths; `None` is NULL.
pub(super) fn make_lists(elements: ArrayRef, lengths: &[Option<usize>]) -> Result<ArrayRef> {
    check_offset(elements.len())?;
    let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    let offsets = OffsetBuffer::from_lengths(lengths.iter().map(|length| length.unwrap_or(0)));
    let nulls = lengths.iter().map(Option::is_some).collect();
    Ok(Arc::new(ListArray::try_new(item, offsets, elements, Some(nulls))?))
}

fn check_offset(offset: usize) -> Result<()> {
    i32::try_from(offset).map(drop).map_err(|_| ArrowError::OffsetOverflowError(offset).into())
}
