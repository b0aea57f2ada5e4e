//! Option `sample_files`: a few files give a table its columns, and every other file is compared with them when a scan
//! first opens it.
//!
//! INVARIANT: a file is read only if the table's columns hold all its values.

use std::collections::BTreeSet;

use arrow::datatypes::Field;
use greylag_connectors_base::names::match_names;
use greylag_protocol::{MeshError, Result};
use parking_lot::Mutex;

use super::columns::{FileColumns, read_columns};
use crate::{Context, conform::unite_types, store::OpenFile, table::Meaning};

/// Returns whether the file at a position is among `wanted` ones that are spread evenly from the first to the last.
pub(crate) fn is_in_sample(position: usize, files: usize, wanted: usize) -> bool {
    if files <= wanted || position == 0 {
        return true;
    }
    let count_steps = |position: usize| position * (wanted - 1) / (files - 1);
    count_steps(position) > count_steps(position - 1)
}

#[derive(Debug)]
pub(super) struct Sample {
    /// The columns of the sampled files, without those that only partitions have.
    fields: Vec<Field>,
    meanings: Vec<Meaning>,
    /// The stamps of the files that are known to fit.
    checked: Mutex<BTreeSet<u128>>,
}

impl Sample {
    pub(super) fn new(fields: &[Field], meanings: &[Meaning], sampled_stamps: BTreeSet<u128>) -> Self {
        Self { fields: fields.to_vec(), meanings: meanings.to_vec(), checked: Mutex::new(sampled_stamps) }
    }

    /// Fails with GL3003 if the file would change the table's columns.
    pub(super) async fn check_file(&self, context: &Context, file: &OpenFile) -> Result<()> {
        if self.checked.lock().contains(&file.facts.stamp) {
            return Ok(());
        }
        let name = &file.facts.name;
        let (footer, stated) = context.footers.load(file, None, true).await?;
        let (_, columns) = read_columns(name, &footer, &stated)?;
        if let Some(column) = self.find_misfit(&columns) {
            return Err(MeshError::source_refused(format!(
                "`{name}` has a column `{column}` that the sampled files lack or have in another type; raise or remove \
                 option `sample_files`"
            )));
        }
        self.checked.lock().insert(file.facts.stamp);
        Ok(())
    }

    fn find_misfit<'a>(&self, file: &'a FileColumns) -> Option<&'a String> {
        let names: Vec<String> = self.fields.iter().map(|field| field.name().clone()).collect();
        let mut fits = vec![false; file.names.len()];
        for (column, place) in match_names(&names, &file.names).into_iter().enumerate() {
            if let Some(at) = place {
                fits[at] = self.holds(column, file.schema.field(at), &file.meanings[at]);
            }
        }
        fits.iter().position(|fits| !fits).map(|at| &file.names[at])
    }

    /// Returns whether the table's column at a position holds all values of a file's column.
    fn holds(&self, column: usize, own: &Field, own_meaning: &Meaning) -> bool {
        let wanted = self.fields[column].data_type();
        let meaning = &self.meanings[column];
        let keeps_type = unite_types(wanted, own.data_type())
            .is_some_and(|united| united == *wanted || (united.is_string() && wanted.is_string()));
        keeps_type && (*meaning == Meaning::Plain || meaning == own_meaning || own.data_type().is_null())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_its_size_and_both_ends() {
        for files in 1..40 {
            for wanted in 2..40 {
                let sample: Vec<usize> = (0..files).filter(|at| is_in_sample(*at, files, wanted)).collect();
                assert_eq!((sample.len(), sample[0], sample[sample.len() - 1]), (wanted.min(files), 0, files - 1));
            }
        }
    }
}
