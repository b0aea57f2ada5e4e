//! Functions of PostgreSQL's bit strings, which are held as texts of `0` and `1`.

use arrow::datatypes::DataType;
use datafusion::common::Result;

use super::{
    call::{
        Gives,
        Kind::{Integer, Text},
        Scalar, failed, form, out_of_range, scalar,
    },
    growth::Growth::Constants,
};

const COUNT: Gives = Gives::Always(DataType::Int32);

pub(super) static INTERNAL: [Scalar; 3] = [
    // A cast to an integer. The second argument is the integer's number of bits.
    scalar!(Constants, "bits_as_integer" => form(&[Text, Integer], Gives::Always(DataType::Int64), |args| {
        args.integers(|row| Some(read_integer(args.text(0, row)?, args.integer(1, row)?)))
    })),
    scalar!(Constants, "bits_octet_length" => form(&[Text], COUNT, |args| {
        args.counts(|row| Some(Ok(args.text(0, row)?.len().div_ceil(8))))
    })),
    scalar!(Constants, "bits_get_bit" => form(&[Text, Integer], COUNT, |args| {
        args.counts(|row| Some(find_bit(args.text(0, row)?, args.integer(1, row)?)))
    })),
];

/// Reads bits in two's complement, so that the first of `width` bits is the sign.
fn read_integer(bits: &str, width: i64) -> Result<i64> {
    if !(1..=64).contains(&width) || bits.len() as i64 > width {
        return out_of_range();
    }
    let mut number = 0_i64;
    for digit in bits.bytes() {
        number = number << 1 | i64::from(read_digit(digit)?);
    }
    let unused = 64 - width;
    Ok(number << unused >> unused)
}

/// Finds a bit by its position, which is 0 for the leftmost.
fn find_bit(bits: &str, position: i64) -> Result<usize> {
    match usize::try_from(position).ok().and_then(|at| bits.as_bytes().get(at)) {
        Some(digit) => read_digit(*digit).map(usize::from),
        None => failed("a position lies outside of a bit string"),
    }
}

fn read_digit(digit: u8) -> Result<bool> {
    match digit {
        b'0' => Ok(false),
        b'1' => Ok(true),
        _ => failed("a bit string has other digits than 0 and 1"),
    }
}
