//! Unites the sheets of several files to a table: columns by name, in types that fit the samples of all.

use std::{collections::BTreeSet, sync::Arc};

use arrow::{
    array::ArrayRef,
    datatypes::{DataType, Field, Schema},
};
use greylag_connectors_base::{declared::DeclaredTypes, names::match_names};
use greylag_protocol::{MeshError, Result};

use super::{
    Kind, Value,
    chunks::Syntax,
    column::{Reading, TextColumn},
    sample::{DecimalMark, Sampled},
    scan::TextTable,
    sheet::{Origin, Sheet},
    spelling::Marks,
};
use crate::{
    Context,
    conform::{list_spellings, unite_names},
    layout::Member,
    partitions::{Partitions, parse_path},
    pieces::PieceTable,
    settings::{DateOrder, TextOptions},
    table::{Meaning, Table},
};

/// The table, and what has been guessed about its columns.
pub(crate) fn build_table(
    context: &Arc<Context>,
    name: &str,
    files: Vec<(Member, Arc<Sheet>)>,
) -> Result<(Table, Vec<String>)> {
    let settings = &context.settings;
    check_overlap(&files)?;
    let mut names = unite_names(files.iter().map(|(_, sheet)| &sheet.columns[..]));
    let mut samples = vec![Sampled::default(); names.len()];
    for (_, sheet) in &files {
        for (sample, place) in samples.iter_mut().zip(match_names(&names, &sheet.columns)) {
            if let Some(at) = place {
                sample.merge(&sheet.samples[at]);
            }
        }
    }
    let keys: Vec<String> =
        files.iter().take(1).flat_map(|(file, _)| parse_path(&file.path)).map(|(key, _)| key).collect();
    for (key, _) in settings.types.of(name) {
        if names.iter().chain(&keys).any(|known| known.eq_ignore_ascii_case(key)) {
            continue;
        }
        // Keys of JSON that do not occur in the samples can be declared.
        if !files.iter().all(|(_, sheet)| sheet.is_json()) {
            return Err(MeshError::invalid_resource(format!("option `types`: table `{name}` has no column `{key}`")));
        }
        names.push(key.to_owned());
        samples.push(Sampled::default());
    }
    let mark = guess_decimal_mark(&samples, &files);
    let readings = names.iter().zip(&samples).map(|(column, sample)| {
        sample.choose_reading(column, mark, &settings.text).declare(find_declared(
            &settings.types,
            name,
            column,
            &names,
        ))
    });
    let readings: Vec<Reading> = readings.collect();
    let mut fields =
        names.iter().zip(&readings).map(|(name, reading)| Field::new(name, reading.data_type.clone(), true)).collect();
    let stores = |sheet: &Arc<Sheet>, key: &str| sheet.columns.iter().any(|name| name.eq_ignore_ascii_case(key));
    let partitions = Partitions::of_paths(name, &files, &mut fields, stores, |key, texts| {
        type_texts(texts, settings.types.get(name, key))
    })?;
    if fields.is_empty() {
        let file = files.first().map_or(name, |(file, _)| &file.facts.name);
        return Err(MeshError::source_refused(format!("`{file}` has no columns; declare them in option `types`")));
    }
    let guesses = names
        .iter()
        .zip(&readings)
        .zip(&samples)
        .filter_map(|((name, reading), sample)| describe_guess(name, reading, sample, &settings.text))
        .collect();
    let meanings: Vec<Meaning> = readings.iter().map(|reading| reading.meaning.clone()).collect();
    let rows = Some(files.iter().map(|(_, sheet)| sheet.rows).sum());
    let bytes = files.iter().map(|(file, _)| file.facts.bytes).sum();
    let schema = Arc::new(Schema::new(fields));
    let spellings = [collect_spellings(&names, &files), partitions.spellings.clone()].concat();
    let content = Arc::new(TextTable { context: context.clone(), files, names, readings, partitions });
    Ok((
        Table {
            rows,
            bytes,
            ..Table::new(Arc::new(PieceTable { schema: schema.clone(), content }), &schema, &meanings)
                .with_spellings(spellings)
        },
        guesses,
    ))
}

fn guess_decimal_mark(samples: &[Sampled], files: &[(Member, Arc<Sheet>)]) -> DecimalMark {
    let has_comma: BTreeSet<bool> = samples.iter().filter_map(Sampled::find_decimal_comma).collect();
    let has_semicolons = |sheet: &Sheet| matches!(sheet.origin, Origin::Text { syntax: Syntax::Csv(dialect), .. } if dialect.delimiter == b';');
    match Vec::from_iter(has_comma)[..] {
        [true] => DecimalMark::Comma,
        [false] => DecimalMark::Point,
        _ if files.iter().any(|(_, sheet)| has_semicolons(sheet)) => DecimalMark::PerhapsComma,
        _ => DecimalMark::Unknown,
    }
}

/// The names that the table's columns have in its files, also with their blanks.
fn collect_spellings(names: &[String], files: &[(Member, Arc<Sheet>)]) -> Vec<[String; 2]> {
    let headers: BTreeSet<_> = files.iter().map(|(_, sheet)| (&sheet.columns[..], &sheet.padded)).collect();
    let mut spellings = list_spellings(names, headers.iter().map(|(columns, _)| *columns));
    for (columns, padded) in headers.into_iter().filter(|(_, padded)| !padded.is_empty()) {
        let places = names.iter().zip(match_names(names, columns));
        spellings.extend(places.filter_map(|(name, at)| Some([name.clone(), padded.get(&columns[at?])?.clone()])));
    }
    spellings
}

impl Sheet {
    pub(super) fn is_json(&self) -> bool {
        matches!(self.origin, Origin::Text { syntax: Syntax::Json { .. }, .. })
    }

    pub(crate) fn shares_column(&self, other: &Self) -> bool {
        match_names(&self.columns, &other.columns).iter().any(Option::is_some)
    }
}

/// A file without a header would otherwise add columns that are named after its first row.
fn check_overlap(files: &[(Member, Arc<Sheet>)]) -> Result<()> {
    let Some((first, sheet)) = files.first().filter(|(_, sheet)| !sheet.is_json()) else { return Ok(()) };
    let Some((stranger, _)) = files[1..].iter().find(|(_, other)| !sheet.shares_column(other)) else { return Ok(()) };
    let one = &stranger.facts.name;
    let other = &first.facts.name;
    Err(MeshError::source_refused(format!(
        "the columns of `{one}` and `{other}` share no name; see the options `header` and `ignore`"
    )))
}

/// If two names differ only in case, each declaration applies to its exact name.
fn find_declared<'a>(types: &'a DeclaredTypes, table: &str, column: &str, columns: &[String]) -> Option<&'a DataType> {
    let is_own = types.of(table).any(|(name, _)| name == column);
    let is_of_another = |name: &str| name.eq_ignore_ascii_case(column) && columns.iter().any(|other| other == name);
    if !is_own && types.of(table).any(|(name, _)| is_of_another(name)) {
        return None;
    }
    types.get(table, column)
}

fn describe_guess(name: &str, reading: &Reading, sample: &Sampled, options: &TextOptions) -> Option<String> {
    let guess = match (&reading.meaning, reading.spelling.marks, reading.spelling.order) {
        (Meaning::Ambiguous(advice), ..) => return Some(advice.clone()),
        (_, Marks::Comma, _) if options.has_decimal_comma.is_none() => "a decimal comma",
        (_, Marks::Grouped, _) if options.has_decimal_comma.is_none() => "commas between thousands",
        (.., Some(DateOrder::DayFirst)) if options.date_order.is_none() => "the day before the month",
        (.., Some(DateOrder::MonthFirst)) if options.date_order.is_none() => "the month before the day",
        _ if sample.has_missing && !reading.data_type.is_string() => "marks for missing values",
        _ => return None,
    };
    Some(format!("column `{name}` has {guess}"))
}

/// The values of a partition key, in the declared type or else the inferred one. `None` if one does not fit.
pub(crate) fn type_texts(texts: &[Option<&str>], declared: Option<&DataType>) -> Option<ArrayRef> {
    let values =
        || texts.iter().map(|text| text.map_or(Value::default(), |text| Value::new(Kind::Bare, text.as_bytes())));
    let mut sampled = Sampled::default();
    let options = TextOptions { has_decimal_comma: Some(false), ..Default::default() };
    values().for_each(|value| sampled.add(&value, &options));
    let mut column = TextColumn::new(&sampled.choose_reading("", DecimalMark::Unknown, &options).declare(declared));
    values().try_for_each(|value| column.append(&value)).ok()?;
    Some(column.finish())
}
