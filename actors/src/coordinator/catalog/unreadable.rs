//! Finds the plain views whose meaning may depend on a column that their reader may not read. Such a view is nested, so
//! that the binder can tell its text from the reader's, and can refuse it. All others keep their cached plans.
//!
//! INVARIANT: the test looks only at words, and errs towards nesting.

use std::collections::BTreeSet;

use greylag_protocol::{
    messages::control::Visibility,
    sql::{Token, Tokens},
};

/// The columns that a reader may not read in the inputs of some views.
#[derive(Default)]
pub(super) struct Unreadable {
    /// Their names, in lower case.
    names: BTreeSet<String>,
    /// Whether the columns of an input are not known yet, so that any name may be among them.
    pub(super) is_incomplete: bool,
}

impl Unreadable {
    pub(super) fn add(&mut self, visibility: &Visibility) {
        self.names.extend(visibility.hidden.iter().chain(&visibility.forbidden).map(|name| name.to_lowercase()));
    }

    /// Whether the stored text of a view has one of the names, or finds columns without naming them.
    pub(super) fn may_change(&self, text: &str) -> bool {
        if self.is_incomplete || self.names.is_empty() {
            return self.is_incomplete;
        }
        Tokens::of(text).any(|(token, begin, end)| match token {
            Token::Word(word) => word == "natural" || word.split('.').next().is_some_and(|name| self.has(name)),
            Token::Name(name) => self.has(&name),
            // The parser prints a blank before an alias's list of names, and none before the arguments of a call.
            Token::Symbol('(') => text[..begin].ends_with(' ') && is_list_of_names(&text[end..]),
            Token::Symbol('`') => true,
            Token::Symbol(_) | Token::Text(_) => false,
        })
    }

    fn has(&self, name: &str) -> bool {
        self.names.contains(&name.to_lowercase())
    }
}

/// Whether the text has only names with commas between them before its first closing bracket.
fn is_list_of_names(text: &str) -> bool {
    let mut tokens = Tokens::of(text).map(|(token, ..)| token);
    while tokens.next().is_some_and(|token| token.name().is_some()) {
        match tokens.next() {
            Some(Token::Symbol(',')) => {}
            last => return last == Some(Token::Symbol(')')),
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_is_nested_only_if_it_may_need_the_column() {
        let mut unreadable = Unreadable::default();
        unreadable.add(&Visibility { hidden: vec!["Ssn".into()], ..Visibility::default() });
        for (text, is_nested) in [
            ("SELECT 1 FROM a WHERE SSN IN (SELECT 1)", true),
            ("SELECT \"Ssn\" FROM a", true),
            ("SELECT 1 FROM a NATURAL JOIN b", true),
            ("SELECT y FROM a AS t (x, \"y\")", true),
            ("SELECT *, max(id), b.ssn, 'ssn' FROM (SELECT id FROM a) b", false),
        ] {
            assert_eq!(unreadable.may_change(text), is_nested, "{text}");
            assert!(!Unreadable::default().may_change(text));
        }
    }
}
