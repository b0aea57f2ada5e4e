//! Sort keys of decimal numbers that are held as text.

/// Added to the exponent of a number so that it is positive. PostgreSQL's stay below 2^18.
const EXPONENT_BIAS: i64 = 1 << 19;

/// The sort key of a decimal number of any size. No key begins with another.
pub(crate) fn make_number_key(text: &str) -> Option<String> {
    let (is_negative, unsigned) = match text.strip_prefix('-') {
        Some(unsigned) => (true, unsigned),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if unsigned.eq_ignore_ascii_case("infinity") {
        return Some(if is_negative { "0" } else { "4" }.into());
    }
    if text.eq_ignore_ascii_case("nan") {
        return Some("5".into());
    }
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = i64::from(exponent.parse::<i32>().ok()?);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = digits.trim_start_matches('0');
    let exponent = exponent + digits.len() as i64 - fraction.len() as i64;
    match digits.trim_end_matches('0') {
        "" => Some("2".into()),
        _ if exponent.abs() >= EXPONENT_BIAS => None,
        // `:` comes after all digits, and `.` before them.
        digits if is_negative => {
            let complement: String = digits.bytes().map(|digit| char::from(b'9' - digit + b'0')).collect();
            Some(format!("1{:05x}{complement}:", EXPONENT_BIAS - exponent))
        }
        digits => Some(format!("3{:05x}{digits}.", EXPONENT_BIAS + exponent)),
    }
}
