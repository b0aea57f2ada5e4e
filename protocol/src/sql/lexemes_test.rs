//! Where lexemes end, in examples and in random texts.

#![allow(clippy::unwrap_used)]

use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};

use super::{
    Lexeme,
    LexemeKind::{Blank, Comment, Name, Number, Symbol, Text, Word},
    split_lexemes,
};

/// Texts of the characters that begin or end a lexeme.
const AWKWARD: &str = "[-'\"`\\\\$/*+.eE1ü \n]{0,24}";

#[test]
fn a_lexeme_ends_before_the_rest() {
    for (kind, text, rest) in [
        (Blank, " ", " a"),
        (Comment, "-- it's", "\na"),
        (Comment, "/*/ /* ' */ */", "*/"),
        (Word, "größe_1$$", ".a"),
        (Word, "date", "'2020-01-01'"),
        (Number, "1.5e-3", "-1"),
        (Number, "1e", "--1"),
        (Name, "`a'``b`", "'"),
        (Name, r#""a""\""#, " \""),
        (Text, r"'a''\'", " '"),
        (Text, r"e'\'\\'", " '"),
        (Text, "$a$ $$ ' $a$", "$a$"),
        (Symbol, "$", "1$"),
        (Symbol, "-", "1"),
    ] {
        assert_eq!(Lexeme::read(&format!("{text}{rest}")), Some(Lexeme { kind, text, is_closed: true }));
    }
}

#[test]
fn what_is_not_closed_takes_the_rest() {
    for (kind, text) in [(Text, "'a''"), (Text, r"E'a\'"), (Text, "$a$a$"), (Name, "`"), (Comment, "/* /* */")] {
        assert_eq!(Lexeme::read(text), Some(Lexeme { kind, text, is_closed: false }));
    }
}

proptest! {
    #![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_character_is_lost(sql in AWKWARD) {
        let joined: String = split_lexemes(&sql).map(|lexeme| lexeme.text).collect();
        prop_assert_eq!(joined, sql);
    }

    #[test]
    fn any_content_comes_back_from_any_quotes(content in AWKWARD, rest in AWKWARD) {
        for quoted in [
            format!("'{}'", content.replace('\'', "''")),
            format!("\"{}\"", content.replace('"', "\"\"")),
            format!("`{}`", content.replace('`', "``")),
            format!("E'{}'", content.replace('\\', r"\\").replace('\'', r"\'")),
            format!("$tag${content}$tag$"),
        ] {
            let sql = format!("{quoted} {rest}");
            let lexeme = Lexeme::read(&sql).unwrap();
            prop_assert_eq!(lexeme.text, &quoted);
            prop_assert_eq!(&lexeme.unquote(), &content);
        }
    }
}
