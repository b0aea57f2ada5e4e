//! Looks a password up in a file of libpq's format: lines of `host:port:database:user:password`, in which `*` matches
//! anything and a backslash escapes the next character.

use std::{fs::File, io::Read, os::unix::fs::PermissionsExt, path::Path};

use greylag_protocol::Result;

use super::url::refuse_parameter;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The password of the first line that matches host, port, database and user.
pub(super) fn read_password(path: &Path, wanted: [&str; 4]) -> Result<String> {
    let unreadable = |error: std::io::Error| refuse_parameter("passfile", &format!("cannot be read: {error}"));
    let metadata = path.metadata().map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(refuse_parameter("passfile", &format!("must name a file of at most {FILE_BYTES_MAX} bytes")));
    }
    if metadata.permissions().mode() & 0o077 != 0 {
        return Err(refuse_parameter("passfile", "names a file that others may access; run `chmod 600` on it"));
    }
    let mut text = String::new();
    File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text)).map_err(unreadable)?;
    let password = text.lines().find_map(|line| match_line(line, wanted));
    password.ok_or_else(|| refuse_parameter("passfile", "has no line for this host, port, database and user"))
}

pub(super) fn match_line(mut line: &str, wanted: [&str; 4]) -> Option<String> {
    for value in wanted {
        let (field, rest) = split_field(line);
        if field != value && !line.starts_with("*:") {
            return None;
        }
        line = rest?;
    }
    Some(split_field(line).0)
}

fn split_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => return (field, Some(letters.as_str())),
            '\\' => field.push(letters.next().unwrap_or(letter)),
            _ => field.push(letter),
        }
    }
    (field, None)
}
