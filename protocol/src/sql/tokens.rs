//! Splits a text into statements and words, as far as gateways and the coordinator have to understand SQL before it
//! is parsed: a `;` in a string does not end a statement.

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

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Moves behind blanks and comments, which can be nested.
    fn skip(&mut self) {
        loop {
            let rest = self.rest();
            let trimmed = rest.trim_start();
            self.at += rest.len() - trimmed.len();
            if trimmed.starts_with("--") {
                self.at += trimmed.find('\n').unwrap_or(trimmed.len());
            } else if trimmed.starts_with("/*") {
                self.at += comment(trimmed);
            } else {
                return;
            }
        }
    }

    /// A quoted text that begins here. The quote is doubled inside, or escaped if `backslashes` have a meaning.
    fn quoted(&mut self, quote: char, backslashes: bool) -> String {
        let (mut content, rest) = (String::new(), self.rest());
        let mut characters = rest.char_indices().skip(1).peekable();
        while let Some((at, character)) = characters.next() {
            if character == '\\' && backslashes {
                content.extend(characters.next().map(|(_, escaped)| escaped));
            } else if character != quote {
                content.push(character);
            } else if characters.next_if(|(_, next)| *next == quote).is_some() {
                content.push(quote);
            } else {
                self.at += at + quote.len_utf8();
                return content;
            }
        }
        self.at = self.text.len();
        content
    }

    /// `$$text$$` or `$tag$text$tag$`.
    fn dollar_quoted(&mut self) -> Option<String> {
        let rest = self.rest();
        let tag = &rest[..=1 + rest[1..].find('$')?];
        let is_tag = |c: char| c.is_alphanumeric() || c == '_';
        if !tag[1..tag.len() - 1].chars().all(is_tag) || rest[1..].starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let inside = &rest[tag.len()..];
        let end = inside.find(tag).unwrap_or(inside.len());
        self.at += (2 * tag.len() + end).min(rest.len());
        Some(inside[..end].to_owned())
    }
}

/// Length of the comment at the beginning of a text.
fn comment(text: &str) -> usize {
    let (mut depth, mut at) = (0, 0);
    while at < text.len() {
        let rest = &text[at..];
        let step = if rest.starts_with("/*") {
            depth += 1;
            2
        } else if rest.starts_with("*/") {
            depth -= 1;
            2
        } else {
            rest.chars().next().map_or(1, char::len_utf8)
        };
        at += step;
        if depth == 0 {
            return at;
        }
    }
    text.len()
}

impl Iterator for Tokens<'_> {
    type Item = Placed;

    fn next(&mut self) -> Option<Placed> {
        self.skip();
        let begin = self.at;
        let rest = self.rest();
        let first = rest.chars().next()?;
        let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$' | '.');
        let token = match first {
            '\'' => Token::Text(self.quoted('\'', false)),
            '"' => Token::Name(self.quoted('"', false)),
            'e' | 'E' if rest[1..].starts_with('\'') => {
                self.at += 1;
                Token::Text(self.quoted('\'', true))
            }
            '$' => match self.dollar_quoted() {
                Some(text) => Token::Text(text),
                None => {
                    self.at += 1;
                    Token::Symbol('$')
                }
            },
            first if is_word(first) => {
                let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
                self.at += end;
                Token::Word(rest[..end].to_lowercase())
            }
            other => {
                self.at += other.len_utf8();
                Token::Symbol(other)
            }
        };
        Some((token, begin, self.at))
    }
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
