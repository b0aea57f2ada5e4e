//! The templates of `date_format`.

use datafusion::common::Result;

use crate::functions::call::unsupported;

/// Translates a template of `date_format`, as MySQL, MariaDB and Trino have it, to chrono's format.
pub(in crate::functions) fn of_mysql(template: &str) -> Result<String> {
    let mut translated = String::with_capacity(template.len());
    let mut characters = template.chars();
    while let Some(character) = characters.next() {
        if character != '%' {
            translated.push(character);
            continue;
        }
        translated.push_str(match characters.next() {
            Some('a') => "%a",
            Some('b') => "%b",
            Some('c') => "%-m",
            Some('d') => "%d",
            Some('e') => "%-d",
            Some('f') => "%6f",
            Some('H') => "%H",
            Some('h' | 'I') => "%I",
            Some('i') => "%M",
            Some('j') => "%j",
            Some('k') => "%-H",
            Some('l') => "%-I",
            Some('M') => "%B",
            Some('m') => "%m",
            Some('p') => "%p",
            Some('r') => "%I:%M:%S %p",
            Some('s' | 'S') => "%S",
            Some('T') => "%H:%M:%S",
            Some('v') => "%V",
            Some('W') => "%A",
            Some('x') => "%G",
            Some('Y') => "%Y",
            Some('y') => "%y",
            Some('%') => "%%",
            other => return unsupported(format_args!("`%{}` in `date_format`", other.unwrap_or(' '))),
        });
    }
    Ok(translated)
}
