//! Functions of `bytea` values.

use arrow::{
    array::{ArrayRef, BinaryArray},
    datatypes::DataType,
};
use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use datafusion::common::Result;

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Bytes, Double, Integer, Text},
        Scalar, failed, form, scalar, unsupported,
    },
    growth::Growth::{Arguments as Times, Constants},
    parse::read_bytes,
};

const BYTES: Gives = Gives::Always(DataType::Binary);
const COUNT: Gives = Gives::Always(DataType::Int32);

pub(super) static FUNCTIONS: [Scalar; 8] = [
    scalar!(Times(1), "set_byte" => form(&[Bytes, Integer, Integer], BYTES, |args| {
        change_byte(args, 1, |_, _, new| Ok(new as u8))
    })),
    scalar!(Times(1), "set_bit" => form(&[Bytes, Integer, Integer], BYTES, |args| {
        change_byte(args, 8, |byte, bit, new| match new {
            0 => Ok(byte & !(1 << bit)),
            1 => Ok(byte | 1 << bit),
            _ => failed("a bit is 0 or 1"),
        })
    })),
    scalar!(Constants, "float4send" => form(&[Double], BYTES, |args| {
        args.each::<[u8; 4], BinaryArray>(|row| Some(Ok((args.double(0, row)? as f32).to_be_bytes())))
    })),
    scalar!(Constants, "float8send" => form(&[Double], BYTES, |args| {
        args.each::<[u8; 8], BinaryArray>(|row| Some(Ok(args.double(0, row)?.to_be_bytes())))
    })),
    scalar!(Times(1), "convert_from" => form(&[Bytes, Text], Gives::Always(DataType::Utf8), |args| args.texts(|row| {
        let (bytes, encoding) = (args.bytes(0, row)?, args.text(1, row)?);
        Some(check_encoding(encoding).and_then(|()| match str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => Ok(text.to_owned()),
            _ => failed("the bytes are not a text in UTF8"),
        }))
    }))),
    scalar!(Constants, "get_byte" => form(&[Bytes, Integer], COUNT, |args| args.counts(|row| find_byte(args, row, 1)))),
    scalar!(Constants, "get_bit" => form(&[Bytes, Integer], COUNT, |args| args.counts(|row| {
        let bit = args.integer(1, row)?.rem_euclid(8);
        Some(find_byte(args, row, 8)?.map(|byte| byte >> bit & 1))
    }))),
    scalar!(Times(1), "convert_to" => form(&[Text, Text], BYTES, |args| args.each::<&str, BinaryArray>(|row| {
        let text = args.text(0, row)?;
        Some(check_encoding(args.text(1, row)?).map(|()| text))
    }))),
];

pub(super) static INTERNAL: [Scalar; 1] = [
    // `LIKE` matches byte strings as texts with one character for each byte.
    scalar!(Times(2), "bytes_as_letters" => form(&[Bytes], Gives::Always(DataType::Utf8), |args| {
        args.texts(|row| Some(Ok(args.bytes(0, row)?.iter().copied().map(char::from).collect())))
    })),
];

/// DataFusion's function refuses the line breaks that PostgreSQL and MIME write.
pub(super) static DECODE_BASE64: Scalar = scalar!(Times(2), "decode" => form(&[Text, Text], BYTES, |args| {
    let padding = GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let decoder = GeneralPurpose::new(&alphabet::STANDARD, padding.with_decode_allow_trailing_bits(true));
    args.each::<Vec<u8>, BinaryArray>(|row| {
        let text = args.text(0, row)?.replace([' ', '\t', '\r', '\n'], "");
        Some(decoder.decode(text).or_else(|_| failed("a text is not a byte string in the format `base64`")))
    })
}));

/// A negative `integer` has eight digits, not sixteen.
pub(super) static TO_HEX: Scalar = scalar!(Constants, "to_hex" => form(&[Integer], Gives::Always(DataType::Utf8), |args| {
    args.write_texts(|row, out| {
        let bits = args.integer(0, row)? as u32;
        let places = 0..=bits.max(1).ilog2() / 4;
        out.extend(places.rev().filter_map(|place| char::from_digit(bits >> (4 * place) & 15, 16)));
        Some(Ok(()))
    })
}));
pub(super) static OCTET_LENGTH: Scalar = scalar!(Constants, "octet_length" => form(&[Bytes], COUNT, |args| args.counts(|row| Some(Ok(args.bytes(0, row)?.len())))));
pub(super) static BIT_LENGTH: Scalar = scalar!(Constants, "bit_length" => form(&[Bytes], COUNT, |args| args.counts(|row| Some(Ok(8 * args.bytes(0, row)?.len())))));
pub(super) static SUBSTR: Scalar = scalar!(Times(1), "substr" => form(&[Bytes, Integer], BYTES, cut_bytes), form(&[Bytes, Integer, Integer], BYTES, cut_bytes));
pub(super) static OVERLAY: Scalar = scalar!(Times(3), "overlay" =>
    form(&[Bytes, Bytes, Integer], BYTES, replace_bytes), form(&[Bytes, Bytes, Integer, Integer], BYTES, replace_bytes));
pub(super) static REVERSE: Scalar = scalar!(Times(1), "reverse" => form(&[Bytes], BYTES, |args| {
    args.each::<Vec<u8>, BinaryArray>(|row| Some(Ok(args.bytes(0, row)?.iter().rev().copied().collect())))
}));
pub(super) static BTRIM: Scalar =
    scalar!(Times(1), "btrim" => form(&[Bytes, Bytes], BYTES, |args| trim(args, Sides::Both)));
pub(super) static LTRIM: Scalar =
    scalar!(Times(1), "ltrim" => form(&[Bytes, Bytes], BYTES, |args| trim(args, Sides::Left)));
pub(super) static RTRIM: Scalar =
    scalar!(Times(1), "rtrim" => form(&[Bytes, Bytes], BYTES, |args| trim(args, Sides::Right)));

/// The format `escape`, which DataFusion lacks.
pub(super) static ENCODE: Scalar = scalar!(Times(4), "encode" => form(&[Bytes, Text], Gives::Always(DataType::Utf8), |args| {
    args.texts(|row| Some(Ok(args.bytes(0, row)?.iter().copied().map(escape_byte).collect())))
}));
pub(super) static DECODE: Scalar = scalar!(Times(1), "decode" => form(&[Text, Text], BYTES, |args| {
    args.each::<Vec<u8>, BinaryArray>(|row| {
        let text = args.text(0, row)?;
        let bytes = if text.starts_with("\\x") { None } else { read_bytes(text) };
        Some(bytes.map_or_else(|| failed("a text is not a byte string in the format `escape`"), Ok))
    })
}));

fn escape_byte(byte: u8) -> String {
    match byte {
        b'\\' => "\\\\".to_owned(),
        0 | 128.. => format!("\\{byte:03o}"),
        _ => char::from(byte).to_string(),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sides {
    Both,
    Left,
    Right,
}

fn trim(args: &Arguments, sides: Sides) -> Result<ArrayRef> {
    args.each::<&[u8], BinaryArray>(|row| {
        let mut bytes = args.bytes(0, row)?;
        let mut is_removed = [false; 256];
        args.bytes(1, row)?.iter().for_each(|byte| is_removed[usize::from(*byte)] = true);
        let stays = |byte: &u8| !is_removed[usize::from(*byte)];
        if sides != Sides::Right {
            bytes = &bytes[bytes.iter().position(stays).unwrap_or(bytes.len())..];
        }
        if sides != Sides::Left {
            bytes = &bytes[..bytes.iter().rposition(stays).map_or(0, |last| last + 1)];
        }
        Some(Ok(bytes))
    })
}

/// `change` gets a byte, the position within it, and the third argument. Each byte has so many `positions`.
fn change_byte(args: &Arguments, positions: i64, change: fn(u8, i64, i64) -> Result<u8>) -> Result<ArrayRef> {
    args.each::<Vec<u8>, BinaryArray>(|row| {
        let mut bytes = args.bytes(0, row)?.to_vec();
        let position = args.integer(1, row)?;
        let new = args.integer(2, row)?;
        Some(find_byte(args, row, positions)?.and_then(|old| {
            bytes[(position / positions) as usize] = change(old as u8, position % positions, new)?;
            Ok(bytes)
        }))
    })
}

fn check_encoding(name: &str) -> Result<()> {
    if name.replace('-', "").eq_ignore_ascii_case("utf8") { Ok(()) } else { unsupported("an encoding other than UTF8") }
}

fn find_byte(args: &Arguments, row: usize, positions: i64) -> Option<Result<usize>> {
    let (bytes, index) = (args.bytes(0, row)?, args.integer(1, row)?.div_euclid(positions));
    let byte = usize::try_from(index).ok().and_then(|index| bytes.get(index));
    Some(byte.map_or_else(|| failed("a position lies outside of a `bytea` value"), |byte| Ok((*byte).into())))
}

/// The bytes from the position `start` to before `end`, counted from 1.
fn slice(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    let [start, end] = [start, end].map(|at| at.saturating_sub(1).clamp(0, bytes.len() as i64) as usize);
    &bytes[start.min(end)..end]
}

fn cut_bytes(args: &Arguments) -> Result<ArrayRef> {
    args.each::<&[u8], BinaryArray>(|row| {
        let (bytes, start) = (args.bytes(0, row)?, args.integer(1, row)?);
        Some(match args.optional(2, i64::MAX, |arg| args.integer(arg, row))? {
            ..0 => failed("the length of a substring is negative"),
            length => Ok(slice(bytes, start, start.saturating_add(length))),
        })
    })
}

fn replace_bytes(args: &Arguments) -> Result<ArrayRef> {
    args.each::<Vec<u8>, BinaryArray>(|row| {
        let (bytes, new, start) = (args.bytes(0, row)?, args.bytes(1, row)?, args.integer(2, row)?);
        let end = start.saturating_add(args.optional(3, new.len() as i64, |arg| args.integer(arg, row))?);
        Some(if start < 1 {
            failed("the start of `overlay` is 1 or more")
        } else {
            Ok([slice(bytes, 1, start), new, slice(bytes, end, i64::MAX)].concat())
        })
    })
}
