//! Splits a text into statements and words, as far as gateways and the coordinator have to understand SQL before it
//! is parsed: a `;` in a string does not end a statement.

use super::lexemes::{Lexeme, LexemeKind};

/// A word, quoted name, string, or a single other character.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Token {
    /// An unquoted name or number, in lower case.
    Word(String),
    /// `"name"`, without quotes.
    Name(String),
    /// `'text'`, without quotes.
    Text(String),
    Symbol(char),
}

impl Token {
    /// Whether it is this keyword, given in lower case.
    pub fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word == keyword)
    }

    /// The name that it stands for.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Name(name) => Some(name),
            Self::Text(_) | Self::Symbol(_) => None,
        }
    }
}

/// A token, and where it begins and ends in the text.
pub type Placed = (Token, usize, usize);

/// The tokens of a text, without comments and blanks. What is not closed ends with the text.
#[derive(Clone)]
pub struct Tokens<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Tokens<'a> {
    pub fn of(text: &'a str) -> Self {
        Self { text, at: 0 }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Placed;

    fn next(&mut self) -> Option<Placed> {
        loop {
            let begin = self.at;
            let (token, length) = read_token(&self.text[begin..])?;
            self.at += length;
            if let Some(token) = token {
                return Some((token, begin, self.at));
            }
        }
    }
}

/// Returns the first token of a text and its length in bytes. A blank or comment has only a length.
fn read_token(text: &str) -> Option<(Option<Token>, usize)> {
    let first = text.chars().next()?;
    // Clients write PostgreSQL's SQL, in which a backtick quotes nothing.
    if first == '`' {
        return Some((Some(Token::Symbol(first)), 1));
    }
    let lexeme = Lexeme::read(text)?;
    let token = match lexeme.kind {
        LexemeKind::Blank | LexemeKind::Comment => None,
        LexemeKind::Name => Some(Token::Name(lexeme.unquote())),
        LexemeKind::Text => Some(Token::Text(lexeme.unquote())),
        LexemeKind::Symbol if first != '.' => Some(Token::Symbol(first)),
        // A name with points, such as that of a setting, is one word.
        LexemeKind::Symbol | LexemeKind::Word | LexemeKind::Number => {
            let is_in_word = |character: char| character.is_alphanumeric() || matches!(character, '_' | '$' | '.');
            let length = text.find(|character| !is_in_word(character)).unwrap_or(text.len());
            return Some((Some(Token::Word(text[..length].to_lowercase())), length));
        }
    };
    Some((token, lexeme.text.len()))
}

/// The statements of a text that have any content, without the `;` between them.
pub fn statements(text: &str) -> Vec<&str> {
    let (mut statements, mut begin) = (Vec::new(), None);
    for (token, from, _) in Tokens::of(text) {
        match (token, begin) {
            (Token::Symbol(';'), Some(first)) => {
                statements.push(&text[first..from]);
                begin = None;
            }
            (Token::Symbol(';'), None) => {}
            (_, None) => begin = Some(from),
            (_, Some(_)) => {}
        }
    }
    statements.extend(begin.map(|first| &text[first..]));
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_end_where_they_do_for_postgresql() {
        let cases: [(&str, &[&str]); 10] = [
            ("", &[]),
            (" ; -- nothing\n;", &[]),
            ("SELECT 1", &["SELECT 1"]),
            ("SELECT 1; SELECT 2;", &["SELECT 1", "SELECT 2"]),
            ("SELECT ';', \";\"; x", &["SELECT ';', \";\"", "x"]),
            ("SELECT 'it''s;' ; y", &["SELECT 'it''s;' ", "y"]),
            ("SELECT E'\\';' ; y", &["SELECT E'\\';' ", "y"]),
            ("SELECT $$;$$, $a$ $$; $a$; y", &["SELECT $$;$$, $a$ $$; $a$", "y"]),
            ("/* ; /* ; */ ; */ SELECT 1 -- ;\n, 2; y", &["SELECT 1 -- ;\n, 2", "y"]),
            ("SELECT $1; SELECT 'open ; ", &["SELECT $1", "SELECT 'open ; "]),
        ];
        for (text, expected) in cases {
            assert_eq!(statements(text), expected, "{text}");
        }
    }

    #[test]
    fn words_and_names_are_told_apart() {
        let tokens: Vec<Token> = Tokens::of("FETCH 2 FROM \"My \"\"c\"").map(|(token, ..)| token).collect();
        let word = |text: &str| Token::Word(text.into());
        assert_eq!(tokens, [word("fetch"), word("2"), word("from"), Token::Name("My \"c".into())]);
        assert!(tokens[0].is("fetch") && !tokens[3].is("my"));
    }
}
