//! The characters that a source can store. PostgreSQL fails a whole statement that has a literal with any other, so
//! such a condition stays in DataFusion.

use encoding_rs::Encoding;
use serde::{Deserialize, Serialize};

/// Each pair has PostgreSQL's name for an encoding, and its label in the Encoding Standard.
const LABELS: [(&str, &str); 27] = [
    ("EUC_CN", "gb2312"),
    ("EUC_JP", "euc-jp"),
    ("EUC_KR", "euc-kr"),
    ("ISO_8859_5", "iso-8859-5"),
    ("ISO_8859_6", "iso-8859-6"),
    ("ISO_8859_7", "iso-8859-7"),
    ("ISO_8859_8", "iso-8859-8"),
    ("KOI8R", "koi8-r"),
    ("LATIN2", "iso-8859-2"),
    ("LATIN3", "iso-8859-3"),
    ("LATIN4", "iso-8859-4"),
    ("LATIN6", "iso-8859-10"),
    ("LATIN7", "iso-8859-13"),
    ("LATIN8", "iso-8859-14"),
    ("LATIN9", "iso-8859-15"),
    ("LATIN10", "iso-8859-16"),
    ("WIN866", "ibm866"),
    ("WIN874", "windows-874"),
    ("WIN1250", "windows-1250"),
    ("WIN1251", "windows-1251"),
    ("WIN1252", "windows-1252"),
    ("WIN1253", "windows-1253"),
    ("WIN1254", "windows-1254"),
    ("WIN1255", "windows-1255"),
    ("WIN1256", "windows-1256"),
    ("WIN1257", "windows-1257"),
    ("WIN1258", "windows-1258"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Charset {
    /// The source has named no encoding, and takes every literal.
    Unstated,
    Utf8,
    /// The Encoding Standard has no such encoding: it takes the label for that of Windows.
    Latin1,
    /// The encoding has this position in [`LABELS`].
    Listed(usize),
    /// The encoding is only known to have ASCII.
    Other,
}

impl Charset {
    pub(crate) fn parse(name: Option<&str>) -> Self {
        match name {
            None => Self::Unstated,
            Some("UTF8") => Self::Utf8,
            Some("LATIN1") => Self::Latin1,
            Some(name) => LABELS.iter().position(|(own, _)| *own == name).map_or(Self::Other, Self::Listed),
        }
    }

    pub(crate) fn can_encode(self, text: &str) -> bool {
        match self {
            Self::Unstated | Self::Utf8 => true,
            Self::Latin1 => encoding_rs::mem::is_str_latin1(text),
            Self::Listed(at) => {
                // The standard fills the gaps of Windows' code pages with control characters, and PostgreSQL does not.
                let has_filler = text.chars().any(|character| character.is_control() && !character.is_ascii());
                let encoding = LABELS.get(at).and_then(|(_, label)| Encoding::for_label(label.as_bytes()));
                !has_filler && encoding.is_some_and(|encoding| matches!(encoding.encode(text), (_, _, false)))
            }
            Self::Other => text.is_ascii(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoding_has_only_its_own_characters() {
        for (name, known, unknown) in [
            ("LATIN1", "Zoë", "€"),
            ("WIN1252", "Zoë €", "東"),
            ("WIN1252", "\t", "\u{81}"),
            ("EUC_JP", "東", "🪿"),
            ("EUC_TW", "a", "ë"),
        ] {
            let charset = Charset::parse(Some(name));
            assert!(charset.can_encode(known) && !charset.can_encode(unknown), "{name}");
        }
        assert!(LABELS.iter().all(|(name, _)| Charset::parse(Some(name)).can_encode("a")));
    }
}
