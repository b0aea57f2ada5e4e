//! Reads one page of an API: its rows, and the items that its paging counts. The two differ if `rows` leaves out items,
//! or takes several rows from each.

use std::borrow::Cow;

use greylag_protocol::{MeshError, Result};
use serde_json::value::RawValue;

use super::{
    json_path::Document,
    settings::{ErrorSigns, PageSettings},
    signs::{find_error, find_final_error, is_set},
};

pub(super) struct Page<'a> {
    pub document: Document<'a>,
    /// Each row is the text of a JSON object.
    pub rows: Vec<Cow<'a, str>>,
    pub items: Vec<&'a str>,
}

/// Returns the JSON of a body. Lines of NDJSON become one list.
pub(super) fn join_lines<'a>(body: &'a [u8], settings: &PageSettings) -> Cow<'a, [u8]> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    if !settings.is_ndjson {
        return body.into();
    }
    let lines: Vec<&[u8]> = body.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty()).collect();
    [b"[", &lines.join(&b',')[..], b"]"].concat().into()
}

impl<'a> Page<'a> {
    pub(super) fn parse(json: &'a [u8], settings: &PageSettings) -> Result<Self> {
        let document = Document::parse(json)?;
        check_success(&document, settings)?;
        let rows = document.list_rows(&settings.rows).or_else(|| settings.are_rows_optional.then(Vec::new));
        let rows = rows.ok_or_else(|| {
            MeshError::source_refused("it has nothing at the path `rows`; if that means no rows, set `rows_optional`")
        })?;
        let items = match &settings.items {
            Some(items) => document.list_rows(items).unwrap_or_default(),
            None => document.list_items(&settings.rows).unwrap_or_else(|| rows.clone()),
        };
        let rows = rows.into_iter().map(|row| name_values(row, &settings.columns)).collect::<Result<_>>()?;
        Ok(Self { document, rows, items })
    }
}

/// The error's own text is not repeated, since it may quote a credential or a row.
fn check_success(document: &Document<'_>, settings: &PageSettings) -> Result<()> {
    let find_usual = if settings.is_ndjson { find_final_error } else { find_error };
    let message = match &settings.errors {
        ErrorSigns::Usual => find_usual(&document.value)
            .map(|key| format!("it reports an error in `{key}`; if that key is no error, set option `error: none`")),
        ErrorSigns::At(path) => {
            document.find_value(path).filter(|value| is_set(value)).map(|_| "it has a value at the path `error`".into())
        }
        ErrorSigns::None => None,
    };
    message.map_or(Ok(()), |message| Err(MeshError::source_refused(message)))
}

/// Makes an object of a row that is a list of values. Without `names`, the row stays as it is.
fn name_values<'a>(row: &'a str, names: &[String]) -> Result<Cow<'a, str>> {
    if names.is_empty() {
        return Ok(row.into());
    }
    let values = serde_json::from_str::<Vec<&RawValue>>(row).ok().filter(|values| values.len() == names.len());
    let values = values.ok_or_else(|| {
        MeshError::source_refused(format!("a row is not a list of the {} values that `columns` names", names.len()))
    })?;
    let members = names.iter().zip(values).map(|(name, value)| format!("{}:{value}", serde_json::json!(name)));
    Ok(format!("{{{}}}", members.collect::<Vec<_>>().join(",")).into())
}
