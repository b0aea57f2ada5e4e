//! Finds where the strings, quoted names, comments, words and numbers of SQL end, for all code that reads SQL without
//! parsing it. The rules are PostgreSQL's, and a name may also stand in MySQL's backticks.
//!
//! INVARIANT: the lexemes of a text, put together, are that text. Reading them neither allocates nor recurses.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LexemeKind {
    /// One character of white space.
    Blank,
    /// A line comment without its line break, or a block comment with those nested in it.
    Comment,
    /// A key word or an unquoted name.
    Word,
    /// A digit with the letters, digits and points that follow it, such as `1.5e-3` or `0x1F`.
    Number,
    /// A name in double quotes or backticks.
    Name,
    /// A string: `'text'`, `E'text'` or `$tag$text$tag$`.
    Text,
    /// One other character.
    Symbol,
}

/// A piece of SQL as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lexeme<'a> {
    pub kind: LexemeKind,
    pub text: &'a str,
    /// This is false for a string, name or block comment that the end of the input has cut off.
    pub is_closed: bool,
}

/// Splits a text into its lexemes.
pub fn split_lexemes(sql: &str) -> impl Iterator<Item = Lexeme<'_>> {
    let mut rest = sql;
    std::iter::from_fn(move || {
        let lexeme = Lexeme::read(rest)?;
        rest = &rest[lexeme.text.len()..];
        Some(lexeme)
    })
}

impl<'a> Lexeme<'a> {
    /// Reads the first lexeme of a text. Only an empty text has none.
    pub fn read(sql: &'a str) -> Option<Self> {
        let first = sql.chars().next()?;
        let (kind, length) = match first {
            '\'' => (LexemeKind::Text, measure_quoted(sql, Backslash::IsPlain)),
            '"' | '`' => (LexemeKind::Name, measure_quoted(sql, Backslash::IsPlain)),
            'e' | 'E' if sql[1..].starts_with('\'') => {
                let quoted = measure_quoted(&sql[1..], Backslash::Escapes);
                (LexemeKind::Text, quoted.map(|length| length + 1))
            }
            '$' => match read_dollar_tag(sql) {
                Some(tag) => (LexemeKind::Text, sql[tag.len()..].find(tag).map(|length| length + 2 * tag.len())),
                None => (LexemeKind::Symbol, Some(1)),
            },
            '-' if sql.starts_with("--") => (LexemeKind::Comment, Some(measure_while(sql, |next| next != '\n'))),
            '/' if sql.starts_with("/*") => (LexemeKind::Comment, measure_block_comment(sql)),
            '0'..='9' => (LexemeKind::Number, Some(measure_number(sql))),
            _ if is_in_word(first) => {
                let length = measure_while(sql, |next| is_in_word(next) || next == '$');
                (LexemeKind::Word, Some(length))
            }
            _ if first.is_whitespace() => (LexemeKind::Blank, Some(first.len_utf8())),
            _ => (LexemeKind::Symbol, Some(first.len_utf8())),
        };
        Some(Self { kind, text: &sql[..length.unwrap_or(sql.len())], is_closed: length.is_some() })
    }

    /// Returns the content of a string or quoted name, and any other lexeme as it is. In `E'..'`, a backslash only
    /// protects the next character: sequences such as `\n` are not decoded.
    pub fn unquote(&self) -> String {
        if !matches!(self.kind, LexemeKind::Text | LexemeKind::Name) {
            return self.text.to_owned();
        }
        if let Some(tag) = read_dollar_tag(self.text) {
            let content = &self.text[tag.len()..];
            return content.strip_suffix(tag).unwrap_or(content).to_owned();
        }
        let escaped = self.text.strip_prefix(['e', 'E']);
        let mut characters = escaped.unwrap_or(self.text).chars();
        let quote = characters.next();
        let mut content = String::new();
        while let Some(character) = characters.next() {
            // A quote is either the first of two, or the last character.
            if Some(character) == quote || (character == '\\' && escaped.is_some()) {
                content.extend(characters.next());
            } else {
                content.push(character);
            }
        }
        content
    }
}

/// What a backslash means between quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Backslash {
    IsPlain,
    Escapes,
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn measure_while(sql: &str, belongs: impl Fn(char) -> bool) -> usize {
    sql.find(|character| !belongs(character)).unwrap_or(sql.len())
}

/// Measures up to the quote that closes the one at the start. A doubled quote does not close it.
fn measure_quoted(sql: &str, backslash: Backslash) -> Option<usize> {
    let bytes = sql.as_bytes();
    let quote = *bytes.first()?;
    let mut at = 1;
    loop {
        match *bytes.get(at)? {
            b'\\' if backslash == Backslash::Escapes => at += 2,
            byte if byte != quote => at += 1,
            _ if bytes.get(at + 1) == Some(&quote) => at += 2,
            _ => return Some(at + 1),
        }
    }
}

/// Reads `$$` or `$tag$`. A dollar sign before a digit begins a parameter.
fn read_dollar_tag(sql: &str) -> Option<&str> {
    let rest = sql.strip_prefix('$')?;
    if rest.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let length = measure_while(rest, is_in_word);
    if rest[length..].starts_with('$') { Some(&sql[..length + 2]) } else { None }
}

fn measure_block_comment(sql: &str) -> Option<usize> {
    let mut depth: usize = 1;
    let mut at = 2;
    while depth > 0 {
        match sql.as_bytes().get(at..at + 2)? {
            b"/*" => {
                depth += 1;
                at += 2;
            }
            b"*/" => {
                depth -= 1;
                at += 2;
            }
            _ => at += 1,
        }
    }
    Some(at)
}

/// A sign belongs to a number only between `e` and a digit.
fn measure_number(sql: &str) -> usize {
    let is_in_number = |character| is_in_word(character) || character == '.';
    let length = measure_while(sql, is_in_number);
    match sql.as_bytes()[length - 1..] {
        [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => length + 1 + measure_while(&sql[length + 1..], is_in_number),
        _ => length,
    }
}
