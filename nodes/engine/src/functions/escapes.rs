//! Reads the Unicode escapes of `unistr` and of names such as `U&"\00e4"`.

/// Replaces `\hhhh`, `\uhhhh`, `\+hhhhhh`, `\Uhhhhhhhh` and `\\`, with `escape` for the backslash. Returns `None` for
/// any other escape, for NUL, and for half of a surrogate pair.
pub(crate) fn read_escapes(mut text: &str, escape: char) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    while let Some((plain, escaped)) = text.split_once(escape) {
        units.extend(plain.encode_utf16());
        let (code, rest) = match escaped.strip_prefix(escape) {
            Some(rest) => (escape.into(), rest),
            None => split_code(escaped)?,
        };
        match u16::try_from(code) {
            Ok(0) => return None,
            Ok(unit) => units.push(unit),
            Err(_) => units.extend_from_slice(char::from_u32(code)?.encode_utf16(&mut [0; 2])),
        }
        text = rest;
    }
    units.extend(text.encode_utf16());
    String::from_utf16(&units).ok()
}

fn split_code(escaped: &str) -> Option<(u32, &str)> {
    let (digits, rest) = match escaped.split_at_checked(1)? {
        ("u", rest) => rest.split_at_checked(4)?,
        ("+", rest) => rest.split_at_checked(6)?,
        ("U", rest) => rest.split_at_checked(8)?,
        _ => escaped.split_at_checked(4)?,
    };
    let code = digits.chars().try_fold(0, |code, digit| Some(code << 4 | digit.to_digit(16)?))?;
    Some((code, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn broken_escapes_are_refused() {
        for wrong in [r"\", r"\00e", r"\0000", r"\d83d", r"\d83dx\de00", r"\+110000", r"\u+041", r"\é000"] {
            assert_eq!(read_escapes(wrong, '\\'), None, "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn each_notation_gives_the_text(text in "[^\0]{0,8}") {
            let units: String = text.encode_utf16().map(|unit| format!("!{unit:04x}")).collect();
            let codes: String = text.chars().map(|letter| format!("!+{:06X}", u32::from(letter))).collect();
            for written in [units, codes, text.replace('!', "!!")] {
                prop_assert_eq!(read_escapes(&written, '!'), Some(text.clone()));
            }
        }
    }
}
