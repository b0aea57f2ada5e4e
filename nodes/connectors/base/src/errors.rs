//! Finds the causes in the errors of other libraries, and shortens their messages.

use std::{error::Error, io};

use greylag_protocol::MeshError;

/// Maximum length of a message that is passed on, in characters.
const MESSAGE_CHARS_MAX: usize = 600;

/// An error and its causes, the innermost last.
pub fn list_causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => (*error).source(),
    })
}

/// Our own error, if a library has wrapped one.
pub fn find_cause(error: &(dyn Error + 'static)) -> Option<MeshError> {
    list_causes(error).find_map(|error| error.downcast_ref::<MeshError>()).cloned()
}

pub fn shortened(message: &str) -> String {
    // If there is a backtrace, it follows the first line.
    message.lines().next().unwrap_or_default().chars().take(MESSAGE_CHARS_MAX).collect()
}
