//! Partitions: columns that have one value in a whole file. Reads those of Hive from paths, and leaves out the files
//! whose values do not meet a scan's conditions.
//!
//! INVARIANT: a file is left out only if a condition is known to be false or NULL for all its rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray},
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{
    catalog::Session,
    common::{DFSchema, ScalarValue, Statistics, stats::Precision},
    logical_expr::Expr,
    physical_expr::create_physical_expr,
};
use greylag_connectors_base::conversion::convert;
use greylag_protocol::{MeshError, Result};
use percent_encoding::percent_decode_str;

use crate::layout::Member;

/// What Hive writes for NULL.
const NULL_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";

/// Keys and values of the folders like `key=value` in a path.
pub(crate) fn parse_path(path: &str) -> Vec<(String, Option<String>)> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8().map_or_else(|_| text.to_owned(), Into::into);
    let folders = path.rsplit_once('/').unwrap_or_default().0.split('/');
    let pairs = folders.filter_map(|folder| folder.split_once('=')).filter(|(key, _)| !key.is_empty());
    pairs.map(|(key, value)| (decode(key), (value != NULL_VALUE).then(|| decode(value)))).collect()
}

/// Describes columns that have one value in a whole file, given by their positions, as exact statistics. DataFusion puts
/// such values in the place of their columns. Its own partition columns would have to come last, and be missing in all
/// files.
pub(crate) fn describe_constants<'a>(
    schema: &Schema,
    constants: impl Iterator<Item = (usize, &'a ScalarValue)>,
) -> Arc<Statistics> {
    let mut statistics = Statistics::new_unknown(schema);
    for (column, value) in constants {
        if let Ok(value) = value.cast_to(schema.field(column).data_type())
            && !value.is_null()
        {
            let known = &mut statistics.column_statistics[column];
            known.min_value = Precision::Exact(value.clone());
            known.max_value = Precision::Exact(value);
            known.null_count = Precision::Exact(0);
        }
    }
    Arc::new(statistics)
}

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    /// The positions of the keys among the table's columns.
    pub columns: Vec<usize>,
    /// The value of each key in each partition; `None` where only the file knows.
    pub constants: Vec<Vec<Option<ScalarValue>>>,
    /// The partition of each file.
    pub of_file: Vec<usize>,
    /// Pairs of a column and a key of it in another case.
    pub spellings: Vec<[String; 2]>,
}

impl Partitions {
    /// The partitions that the paths of files name. Keys that are not among `fields` are appended, with the type that
    /// `type_values` gives their values. If a file `stores` values of a key itself, these take precedence.
    pub(crate) fn of_paths<T>(
        table: &str,
        files: &[(Member, T)],
        fields: &mut Vec<Field>,
        stores: impl Fn(&T, &str) -> bool,
        type_values: impl Fn(&str, &[Option<&str>]) -> Option<ArrayRef>,
    ) -> Result<Self> {
        let mut keys = Vec::<String>::new();
        let mut distinct = BTreeMap::new();
        let mut of_file = Vec::new();
        let mut written = BTreeSet::new();
        for (file, summary) in files {
            let mut pairs = BTreeMap::new();
            for (key, value) in parse_path(&file.path) {
                let at = keys.iter().position(|known| known.eq_ignore_ascii_case(&key)).unwrap_or(keys.len());
                let constant = if stores(summary, &key) { None } else { Some(value) };
                if pairs.insert(at, constant).is_some() {
                    return Err(MeshError::source_refused(format!(
                        "`{}` has the partition key `{key}` twice",
                        file.facts.name
                    )));
                }
                keys.extend((at == keys.len()).then(|| key.clone()));
                written.insert((at, key));
            }
            let next = distinct.len();
            of_file.push(*distinct.entry(pairs).or_insert(next));
        }
        let mut columns = Vec::new();
        let mut constants = vec![Vec::new(); distinct.len()];
        for (at, key) in keys.iter().enumerate() {
            let known: Vec<Option<&Option<String>>> = distinct.keys().map(|pairs| pairs.get(&at)?.as_ref()).collect();
            let texts: Vec<Option<&str>> = known.iter().map(|value| value.and_then(Option::as_deref)).collect();
            let column = fields.iter().position(|field| field.name().eq_ignore_ascii_case(key));
            let values = match column {
                Some(column) => {
                    convert(&(Arc::new(StringArray::from(texts)) as ArrayRef), fields[column].data_type()).ok()
                }
                None => type_values(key, &texts),
            };
            let values = values.ok_or_else(|| {
                MeshError::source_refused(format!("a folder `{key}=..` of `{table}` does not fit its type"))
            })?;
            for (row, (partition, value)) in distinct.values().zip(&known).enumerate() {
                let is_known = value.is_some() || column.is_none();
                let constant = if is_known { ScalarValue::try_from_array(&values, row).ok() } else { None };
                constants[*partition].push(constant);
            }
            columns.push(column.unwrap_or(fields.len()));
            match column {
                Some(column) => fields[column].set_nullable(true),
                None => fields.push(Field::new(key, values.data_type().clone(), true)),
            }
        }
        let spellings = written.into_iter().map(|(at, key)| [fields[columns[at]].name().clone(), key]);
        let spellings = spellings.filter(|[_, key]| fields.iter().all(|field| field.name() != key)).collect();
        Ok(Self { columns, constants, of_file, spellings })
    }

    /// The value of a table's column in all rows of a file, if it is known.
    pub(crate) fn get_constant(&self, file: usize, column: usize) -> Option<&ScalarValue> {
        self.constants[self.of_file[file]][self.columns.iter().position(|key| *key == column)?].as_ref()
    }

    /// Pairs each of these files with the constants of its partition. The files of one partition share them.
    pub(crate) fn describe_files<'a>(
        &'a self,
        schema: &'a Schema,
        files: Vec<usize>,
    ) -> impl Iterator<Item = (usize, Arc<Statistics>)> + 'a {
        let mut described: BTreeMap<usize, Arc<Statistics>> = BTreeMap::new();
        files.into_iter().map(move |file| {
            let partition = self.of_file[file];
            let values = self.columns.iter().zip(&self.constants[partition]);
            let known = values.filter_map(|(column, value)| Some((*column, value.as_ref()?)));
            (file, described.entry(partition).or_insert_with(|| describe_constants(schema, known)).clone())
        })
    }

    /// The files that may have rows that meet all conditions.
    pub(crate) fn select_files(&self, state: &dyn Session, schema: &SchemaRef, conditions: &[Expr]) -> Vec<usize> {
        let mut is_kept = vec![true; self.constants.len()];
        for condition in conditions.iter().filter(|condition| !self.columns.is_empty() && !condition.is_volatile()) {
            let verdicts = self.evaluate(state, schema, condition).unwrap_or_default();
            is_kept.iter_mut().zip(verdicts).for_each(|(is_kept, may_hold)| *is_kept &= may_hold);
        }
        (0..self.of_file.len()).filter(|file| is_kept[self.of_file[*file]]).collect()
    }

    /// Whether the condition may hold in each partition. `None` if it needs other columns, or fails.
    fn evaluate(&self, state: &dyn Session, schema: &SchemaRef, condition: &Expr) -> Option<Vec<bool>> {
        let find_key = |name: &str| self.columns.iter().position(|column| schema.field(*column).name() == name);
        let keys: Vec<usize> =
            condition.column_refs().iter().map(|column| find_key(&column.name)).collect::<Option<_>>()?;
        let columns = Arc::new(schema.project(&keys.iter().map(|key| self.columns[*key]).collect::<Vec<_>>()).ok()?);
        let arrays = keys.iter().zip(columns.fields()).map(|(key, field)| {
            let cast = |value: &Option<ScalarValue>| {
                value.as_ref().unwrap_or(&ScalarValue::Null).cast_to(field.data_type()).ok()
            };
            ScalarValue::iter_to_array(self.constants.iter().map(|all| cast(&all[*key])).collect::<Option<Vec<_>>>()?)
                .ok()
        });
        let rows = RecordBatchOptions::new().with_row_count(Some(self.constants.len()));
        let batch = RecordBatch::try_new_with_options(columns.clone(), arrays.collect::<Option<_>>()?, &rows).ok()?;
        let columns = DFSchema::try_from(columns).ok()?;
        let properties = state.execution_props();
        let condition = create_physical_expr(condition, &columns, properties, &Default::default()).ok()?;
        let holds = condition.evaluate(&batch).ok()?.into_array(batch.num_rows()).ok()?;
        let verdicts = holds.as_boolean_opt()?.iter().zip(&self.constants);
        Some(verdicts.map(|(holds, all)| holds == Some(true) || keys.iter().any(|key| all[*key].is_none())).collect())
    }
}
