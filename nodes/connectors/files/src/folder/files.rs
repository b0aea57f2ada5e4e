//! What is learnt of each file of a table, and the tables that they make together. All functions block.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::DataType;
use greylag_protocol::{MeshError, Result};

use crate::{
    Context,
    format::{Format, Hint, strip_packing},
    layout::Member,
    parquet_files,
    table::Table,
    text::{self, Sheet, TextFile},
};

/// Tables of text files up to this size are read whole for their types.
const SMALL_BYTES_MAX: u64 = 64 << 20;
/// About so many files of a table give the estimates about its columns.
const ESTIMATED_FILES: usize = 256;

#[derive(Clone)]
pub(super) enum Summary {
    Parquet(Arc<parquet_files::Summary>),
    Text(Format, Vec<Arc<Sheet>>),
}

impl Summary {
    pub(super) fn has_format(&self, format: Format) -> bool {
        format == if let Self::Text(own, _) = self { *own } else { Format::Parquet }
    }

    /// Keeps one description for the many files that have the columns of the one before.
    pub(super) fn share_columns(mut self, before: &mut Option<Arc<parquet_files::Summary>>) -> Self {
        if let Self::Parquet(own) = &mut self {
            if let Some((own, before)) =
                Arc::get_mut(own).zip(before.as_ref()).filter(|(own, before)| own.columns == before.columns)
            {
                own.columns = before.columns.clone();
            }
            *before = Some(own.clone());
        }
        self
    }
}

pub(super) enum Outcome {
    Read(Summary),
    /// The file is in Parquet, and option `sample_files` has left it out of the sample.
    Assumed,
    Skipped(String),
    Failed(MeshError),
}

impl Outcome {
    pub(super) fn get_digest(&self) -> u128 {
        if let Self::Read(Summary::Parquet(summary)) = self { summary.digest } else { 0 }
    }

    fn list_sheets(&self) -> &[Arc<Sheet>] {
        if let Self::Read(Summary::Text(_, sheets)) = self { sheets } else { &[] }
    }

    pub(super) fn list_guesses(&self) -> Vec<String> {
        let name =
            |sheet: &Sheet| if sheet.name.is_empty() { String::new() } else { format!("sheet `{}`: ", sheet.name) };
        self.list_sheets().iter().flat_map(|sheet| sheet.guesses.iter().map(move |guess| name(sheet) + guess)).collect()
    }
}

/// That of the first file whose name has one. Without any, only Parquet is recognised by its content.
pub(super) fn choose_format(context: &Context, members: &[Member]) -> Result<Option<Format>> {
    if let Some(format) =
        members.iter().find_map(|member| if let Hint::Known(format) = member.hint { Some(format) } else { None })
    {
        return Ok(Some(format));
    }
    let Some(part) = members.iter().find(|member| member.hint == Hint::Part && member.facts.bytes > 4) else {
        return Ok(None);
    };
    Ok((context.store.open(&part.facts)?.read_blocking(0..4)? == b"PAR1"[..]).then_some(Format::Parquet))
}

/// Returns whether the file at a position is not looked into before a scan reads it.
pub(super) fn is_assumed(context: &Context, members: &[Member], at: usize, format: Format) -> bool {
    let is_left_out = |wanted: usize| !parquet_files::is_in_sample(at, members.len(), wanted);
    format == Format::Parquet
        && [Hint::Known(format), Hint::Part].contains(&members[at].hint)
        && context.settings.sample_files.is_some_and(is_left_out)
}

/// Looks into the file at a position among those of a table, which have so many bytes together.
pub(super) fn summarise(
    context: &Context,
    table: &str,
    (members, bytes): (&[Member], u64),
    at: usize,
    format: Format,
) -> Result<Summary> {
    let member = &members[at];
    let name = &members[at].facts.name;
    let unpacked = strip_packing(&member.path);
    let problem = match member.hint {
        Hint::Known(own) if own != format => format!(
            "table `{table}` has files in two formats, `{}` and `{}`, such as `{name}`",
            format.name(),
            own.name()
        ),
        Hint::Unreadable => format!("`{name}` has a format or compression that is not supported"),
        _ if unpacked != member.path
            && members[..at].iter().rev().take(8).any(|other| strip_packing(&other.path) == unpacked) =>
        {
            format!("`{name}` may be a packed copy of the file beside it")
        }
        _ if format == Format::Parquet => {
            let keeps_estimates = at.is_multiple_of(members.len().div_ceil(ESTIMATED_FILES)) || at + 1 == members.len();
            return Ok(Summary::Parquet(Arc::new(parquet_files::summarise(context, member, keeps_estimates)?)));
        }
        _ => {
            let file = TextFile { store: &context.store, facts: &member.facts, options: &context.settings.text };
            let has_bytes = context.settings.types.of(table).any(|(_, declared)| *declared == DataType::Binary);
            let sheets = file.describe(format, bytes <= SMALL_BYTES_MAX, has_bytes)?;
            return Ok(Summary::Text(format, sheets.into_iter().map(Arc::new).collect()));
        }
    };
    Err(MeshError::source_refused(format!("{problem}; option `ignore` leaves files out")))
}

/// By name, each with what has been guessed about its columns.
pub(super) type Tables = BTreeMap<String, (Arc<Table>, Vec<String>)>;

/// Marks the files that turn out to be no data.
pub(super) fn build_tables(
    context: &Arc<Context>,
    name: &str,
    format: Format,
    files: &mut [(Member, Outcome)],
) -> Result<Tables> {
    let model = files
        .iter()
        .filter(|(file, _)| file.hint != Hint::Maybe)
        .find_map(|(_, outcome)| outcome.list_sheets().first().cloned());
    for (_, outcome) in files.iter_mut().filter(|(file, _)| file.hint == Hint::Maybe) {
        let is_stranger =
            model.as_ref().is_some_and(|model| !outcome.list_sheets().iter().any(|sheet| model.shares_column(sheet)));
        if is_stranger || matches!(outcome, Outcome::Failed(_)) {
            *outcome = Outcome::Skipped("it has neither the extension nor the columns of its table".to_owned());
        }
    }
    let mut footers = Vec::new();
    for (file, outcome) in files.iter() {
        match outcome {
            Outcome::Failed(error) => return Err(error.clone()),
            Outcome::Read(Summary::Parquet(summary)) => footers.push((file.clone(), Some(summary.clone()))),
            Outcome::Assumed => footers.push((file.clone(), None)),
            _ => {}
        }
    }
    if format == Format::Parquet {
        return Ok(
            [(name.to_owned(), (Arc::new(parquet_files::build_table(context, name, &footers)?), Vec::new()))].into()
        );
    }
    let has_several = files.iter().any(|(_, outcome)| outcome.list_sheets().len() > 1);
    let name_table = |sheet: &Sheet| if has_several { format!("{name}_{}", sheet.name) } else { name.to_owned() };
    let sheets =
        || files.iter().flat_map(|(file, outcome)| outcome.list_sheets().iter().map(move |sheet| (file, sheet)));
    let names: BTreeSet<String> = sheets().map(|(_, sheet)| name_table(sheet)).collect();
    if names.is_empty()
        && let Some((empty, _)) = files.first()
    {
        return Err(MeshError::source_refused(format!("`{}` is empty", empty.facts.name)));
    }
    let tables = names.into_iter().map(|name| {
        let own =
            sheets().filter(|(_, sheet)| name_table(sheet) == name).map(|(file, sheet)| (file.clone(), sheet.clone()));
        let (table, guesses) = text::build_table(context, &name, own.collect())?;
        Ok((name, (Arc::new(table), guesses)))
    });
    tables.collect()
}
