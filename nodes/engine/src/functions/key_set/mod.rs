//! Integer join keys in the form that edges which read files understand: a call of [`FUNCTION`] with all keys in one
//! literal. An `IN` list of thousands of values would take longer to plan than the files take to read.

mod lifted;

use std::{hash::Hash, ops::RangeInclusive, sync::Arc};

use arrow::{
    array::{Array, AsArray, BooleanArray},
    buffer::BooleanBuffer,
    compute::cast,
    datatypes::{DataType, Field, Int32Type, Int64Type},
    util::{bit_chunk_iterator::UnalignedBitChunk, bit_iterator::BitIndexIterator},
};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use datafusion::{
    common::{Column, HashSet, Result, ScalarValue, exec_err, plan_err},
    execution::TaskContext,
    logical_expr::{
        BinaryExpr, ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        expr::ScalarFunction,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
};
use greylag_protocol::{frame::REQUEST_BYTES_MAX, wire};
use serde::{Deserialize, Serialize};

pub use self::lifted::LiftedKeys;
use crate::{
    error::external,
    numbers::number,
    thresholds::{FAR_KEYS_MAX, KEY_RANGE_MAX, PRUNING_KEYS_MAX},
};

/// `is_join_key(column, 'keys')`: only sessions for files have it.
pub(crate) const FUNCTION: &str = "is_join_key";

/// Keys are stored as bits, which are found fastest, if that takes at most this many bits for each key, or this many
/// together.
const BITS_PER_KEY: u64 = 64;
const BITS_MIN: u64 = 64 << 10;
/// An edge searches keys as bits also beyond [`KEY_RANGE_MAX`], with at most this many for each key, and this many together.
const SEARCHED_BITS_PER_KEY: u64 = 256;
const SEARCHED_BITS_MAX: u64 = 1 << 27;

/// A set of integers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum KeySet {
    /// One bit for each number from `least` on.
    Bits {
        least: i64,
        #[serde(with = "serde_bytes")]
        bits: Vec<u8>,
    },
    /// The least number, and the distance of each other from the one before it.
    Steps(Vec<i64>),
}

impl KeySet {
    /// `keys` are in ascending order, each once.
    pub(crate) fn of(keys: &[i64]) -> Self {
        let (Some(least), Some(greatest)) = (keys.first(), keys.last()) else { return Self::Steps(Vec::new()) };
        let range = greatest.abs_diff(*least);
        let is_sparse = range > BITS_MIN && range / BITS_PER_KEY > keys.len() as u64;
        if is_sparse || range > KEY_RANGE_MAX {
            let steps = keys.windows(2).map(|pair| pair[1].wrapping_sub(pair[0]));
            return Self::Steps([*least].into_iter().chain(steps).collect());
        }
        Self::Bits { least: *least, bits: bits(keys, *least, *greatest) }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Bits { bits, .. } => UnalignedBitChunk::new(bits, 0, bits.len() * 8).count_ones(),
            Self::Steps(steps) => steps.len(),
        }
    }

    /// As a text literal.
    pub(crate) fn text(&self) -> greylag_protocol::Result<String> {
        Ok(STANDARD_NO_PAD.encode(wire::encode(self, REQUEST_BYTES_MAX)?))
    }

    fn parse(text: &str) -> Result<Self> {
        let Ok(bytes) = STANDARD_NO_PAD.decode(text) else { return plan_err!("these are no join keys") };
        wire::decode(&bytes, REQUEST_BYTES_MAX).map_err(external)
    }
}

/// One bit for each number from `least` to `greatest`, set for the keys.
fn bits(keys: &[i64], least: i64, greatest: i64) -> Vec<u8> {
    let mut bits = vec![0; greatest.abs_diff(least) as usize / 8 + 1];
    for key in keys {
        let at = key.abs_diff(least) as usize;
        bits[at / 8] |= 1 << (at % 8);
    }
    bits
}

/// Keys that are ready to be searched.
#[derive(Debug)]
pub struct SearchedKeys {
    members: Members,
    /// No key lies outside.
    range: RangeInclusive<i64>,
    /// All of them, unless they are many.
    ascending: Option<Vec<i64>>,
    count: usize,
}

/// Bits are found several times faster than hashes, so they are used wherever they fit in memory, also if they would be
/// too long for a statement.
#[derive(Debug)]
enum Members {
    /// From the start of the range, and then a byte without keys.
    Bits(Vec<u8>),
    Hashed(HashSet<i64>),
}

impl Members {
    fn bits(bits: &[u8]) -> Self {
        Self::Bits([bits, &[0]].concat())
    }
}

impl From<&KeySet> for SearchedKeys {
    fn from(keys: &KeySet) -> Self {
        match keys {
            KeySet::Bits { least, bits } => {
                let all = BitIndexIterator::new(bits, 0, bits.len() * 8).map(|at| least.saturating_add(at as i64));
                let count = keys.len();
                let ascending = (count <= PRUNING_KEYS_MAX).then(|| all.collect());
                let range = *least..=least.saturating_add(bits.len() as i64 * 8);
                Self { members: Members::bits(bits), range, ascending, count }
            }
            KeySet::Steps(steps) => {
                let all = steps.iter().scan(0_i64, |key, step| {
                    *key = key.wrapping_add(*step);
                    Some(*key)
                });
                Self::of(all.collect())
            }
        }
    }
}

impl SearchedKeys {
    fn of(mut keys: Vec<i64>) -> Self {
        keys.sort_unstable();
        let (least, greatest) = keys.first().copied().zip(keys.last().copied()).unwrap_or_default();
        let count = keys.len();
        let bits_max = (count as u64 * SEARCHED_BITS_PER_KEY).clamp(KEY_RANGE_MAX, SEARCHED_BITS_MAX);
        let members = if greatest.abs_diff(least) <= bits_max {
            Members::bits(&bits(&keys, least, greatest))
        } else {
            Members::Hashed(keys.iter().copied().collect())
        };
        Self { members, range: least..=greatest, count, ascending: (count <= FAR_KEYS_MAX).then_some(keys) }
    }

    /// The column and the keys of a condition that holds only if the column has one of them: the keys of a join, or one
    /// integer or date.
    pub fn of_condition(condition: &Expr) -> Option<(&Column, Arc<Self>)> {
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                Some((left.try_as_col()?, Arc::new(Self::of(vec![number(right.as_literal()?)?]))))
            }
            Expr::ScalarFunction(call) => {
                let keys = call.func.inner().downcast_ref::<IsJoinKey>()?.keys.as_ref()?;
                Some((call.args.first()?.try_as_col()?, Arc::clone(keys)))
            }
            _ => None,
        }
    }

    /// The keys within a range. `None` if there are too many to list them.
    pub fn within(&self, range: &RangeInclusive<i64>) -> Option<&[i64]> {
        let keys = self.ascending.as_ref()?;
        let keys = &keys[keys.partition_point(|key| key < range.start())..];
        Some(&keys[..keys.partition_point(|key| key <= range.end())])
    }

    /// Whether a key may lie within a range.
    pub fn overlaps(&self, range: &RangeInclusive<i64>) -> bool {
        match self.within(range) {
            Some(keys) => !keys.is_empty(),
            None => range.start() <= self.range.end() && self.range.start() <= range.end(),
        }
    }

    /// Estimates which part of the numbers in a range are keys.
    pub fn estimate_part(&self, range: &RangeInclusive<i64>) -> f64 {
        let width = |range: &RangeInclusive<i64>| range.end().abs_diff(*range.start()) as f64 + 1.0;
        match self.within(range) {
            Some(keys) => keys.len() as f64 / width(range),
            None => self.count as f64 / width(range).max(width(&self.range)),
        }
    }

    /// For each value, whether its number is one of the keys.
    pub fn find<T: Copy>(&self, values: &[T], number: impl Fn(T) -> i64) -> BooleanBuffer {
        let least = *self.range.start();
        match &self.members {
            Members::Bits(bits) => {
                // Without a branch, which would often be guessed wrong: numbers outside the range find the last byte.
                let Some(last) = bits.len().checked_sub(1) else { return BooleanBuffer::new_unset(values.len()) };
                let add = |word: u64, value: &T| {
                    let at = number(*value).wrapping_sub(least) as u64;
                    let byte = bits[(at >> 3).min(last as u64) as usize];
                    word << 1 | u64::from(byte) >> (at & 7) & 1
                };
                let words: Vec<u64> = values.chunks(64).map(|some| some.iter().rfold(0, add).to_le()).collect();
                BooleanBuffer::new(words.into(), 0, values.len())
            }
            Members::Hashed(keys) => {
                BooleanBuffer::collect_bool(values.len(), |row| keys.contains(&number(values[row])))
            }
        }
    }

    /// Returns for each integer or date whether it is one of the keys, and NULL for NULL.
    pub(crate) fn contains(&self, values: &dyn Array) -> Result<BooleanArray> {
        let found = match values.as_primitive_opt::<Int32Type>() {
            Some(narrow) => self.find(narrow.values(), i64::from),
            None => self.find(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().values(), |value| value),
        };
        Ok(BooleanArray::new(found, values.logical_nulls()))
    }

    /// Returns the condition that a column has one of these keys.
    pub(crate) fn make_condition(
        self: &Arc<Self>,
        column: Arc<dyn PhysicalExpr>,
        context: &TaskContext,
    ) -> Arc<dyn PhysicalExpr> {
        let function = Arc::new(make_function(None, Some(Arc::clone(self))));
        let result = Arc::new(Field::new(FUNCTION, DataType::Boolean, true));
        let options = Arc::clone(context.session_config().options());
        Arc::new(ScalarFunctionExpr::new(FUNCTION, function, vec![column], result, options))
    }
}

/// The function before and after its literal was read.
#[derive(Debug, Clone)]
struct IsJoinKey {
    signature: Signature,
    /// The keys of an edge's own join come from no literal.
    literal: Option<Arc<str>>,
    keys: Option<Arc<SearchedKeys>>,
}

impl PartialEq for IsJoinKey {
    fn eq(&self, other: &Self) -> bool {
        match (&self.literal, &other.literal) {
            (Some(own), Some(other)) => own == other,
            _ => self.keys.as_ref().map(Arc::as_ptr) == other.keys.as_ref().map(Arc::as_ptr),
        }
    }
}

impl Eq for IsJoinKey {}

impl Hash for IsJoinKey {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        // Optimiser rules hash each expression several times, and the keys may have a megabyte.
        self.keys.as_ref().map(|searched| &searched.range).hash(state);
    }
}

/// The condition that a column has one of these keys, as it is sent to an edge. `keys` ascend, each once.
pub fn key_condition(column: &str, keys: &[i64]) -> greylag_protocol::Result<String> {
    Ok(format!("{FUNCTION}({column}, '{}')", KeySet::of(keys).text()?))
}

pub(crate) fn function() -> ScalarUDF {
    make_function(None, None)
}

fn make_function(literal: Option<Arc<str>>, keys: Option<Arc<SearchedKeys>>) -> ScalarUDF {
    ScalarUDF::new_from_impl(IsJoinKey { signature: Signature::variadic_any(Volatility::Immutable), literal, keys })
}

/// Returns the call that checks a column against the keys in a literal.
fn call_with_keys(column: &Expr, literal: &str) -> Result<Expr> {
    let searched = Arc::new(SearchedKeys::from(&KeySet::parse(literal)?));
    let func = Arc::new(make_function(Some(literal.into()), Some(searched)));
    Ok(Expr::ScalarFunction(ScalarFunction { func, args: vec![column.clone()] }))
}

/// Whether a function is this one. It allocates one bit for each row.
pub(crate) fn is_ours(function: &ScalarUDF) -> bool {
    function.inner().is::<IsJoinKey>()
}

impl ScalarUDFImpl for IsJoinKey {
    fn name(&self) -> &str {
        FUNCTION
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let [column, Expr::Literal(ScalarValue::Utf8(Some(text)) | ScalarValue::Utf8View(Some(text)), _)] = &args[..]
        else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        call_with_keys(column, text).map(ExprSimplifyResult::Simplified)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (Some(keys), [column]) = (&self.keys, &args.args[..]) else {
            return exec_err!("`{FUNCTION}` needs a column and a literal");
        };
        let column = column.to_array(args.number_rows)?;
        Ok(ColumnarValue::Array(Arc::new(keys.contains(&column)?)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn a_set_contains_its_keys_and_nothing_else() {
        let dense: Vec<i64> = (-3..2000).step_by(7).collect();
        let sparse = vec![i64::MIN, -5, 0, 12, 1 << 40, i64::MAX];
        for keys in [dense, sparse, vec![7], Vec::new()] {
            let set = KeySet::of(&keys);
            assert_eq!(set.len(), keys.len());
            let read = KeySet::parse(&set.text().unwrap()).unwrap();
            assert_eq!(read, set);
            let around = keys.iter().flat_map(|key| [key.saturating_sub(1), *key, key.saturating_add(1)]);
            let values: Int64Array = around.map(Some).chain([None]).collect();
            let found = SearchedKeys::from(&read).contains(&values).unwrap();
            for row in 0..values.len() - 1 {
                assert_eq!(found.value(row), keys.contains(&values.value(row)), "{}", values.value(row));
            }
            for key in values.iter().flatten() {
                let range = key..=key.saturating_add(3);
                assert_eq!(SearchedKeys::from(&read).overlaps(&range), keys.iter().any(|key| range.contains(key)));
            }
            assert!(found.is_null(values.len() - 1));
        }
    }

    #[test]
    fn the_part_of_a_range_counts_only_keys_within_it() {
        for keys in [1_000, 100_000] {
            let tenths: Vec<i64> = (0..keys).map(|number| number * 10).collect();
            let searched = SearchedKeys::from(&KeySet::of(&tenths));
            for (end, part) in [(keys, 0.1), (keys * 10, 0.1), (keys * 100, 0.01)] {
                assert!((searched.estimate_part(&(0..=end)) / part - 1.0).abs() < 0.02, "{keys} keys up to {end}");
            }
        }
    }

    #[test]
    fn bits_have_the_encoding_of_earlier_releases() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        enum Earlier {
            Bits { least: i64, bits: Vec<u8> },
        }
        for bits in [vec![], vec![1, 200, 255], vec![7; 70_000]] {
            let earlier = Earlier::Bits { least: -3, bits: bits.clone() };
            let current = KeySet::Bits { least: -3, bits };
            let from_earlier = wire::encode(&earlier, usize::MAX).unwrap();
            assert_eq!(wire::decode::<KeySet>(&from_earlier, usize::MAX).unwrap(), current);
            let from_current = wire::encode(&current, usize::MAX).unwrap();
            assert_eq!(wire::decode::<Earlier>(&from_current, usize::MAX).unwrap(), earlier);
        }
    }
}
