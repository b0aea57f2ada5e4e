//! The errors of translations. They name their place as the engine's parser does.

use std::fmt::Display;

use greylag_protocol::{ErrorCode, MeshError};

const LINE: &str = " at Line: ";
const COLUMN: &str = ", Column: ";

/// A line and a column, counted from 1.
pub(crate) type Place = (u64, u64);

pub(crate) fn report_at(code: ErrorCode, message: impl Display, (line, column): Place) -> MeshError {
    MeshError::new(code, format!("{message}{LINE}{line}{COLUMN}{column}"))
}

pub(crate) fn report_limit(what: impl Display) -> MeshError {
    MeshError::unsupported(format!("a statement with more than {what} is not supported"))
}

/// An error's message without its place, and the line that it names.
pub fn split_place(message: &str) -> (&str, Option<u64>) {
    let split =
        message.rsplit_once(LINE).and_then(|(rest, place)| Some((rest, place.split_once(COLUMN)?.0.parse().ok()?)));
    split.map_or((message, None), |(rest, line)| (rest, Some(line)))
}
