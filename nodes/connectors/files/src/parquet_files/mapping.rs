//! Column mapping: a lake finds its columns in a file by field id or by a former name. The mapping gives the columns in
//! the file's footer the names that they have in the table today, so that the scan sees an ordinary file.
//!
//! ```text
//! the table   total (id 2), note (id 5)
//! the file    id (id 1), amount (id 2), note (id 3)
//! is read as  "\0 0", total, "\0 2"
//! ```
//!
//! INVARIANT: a column or field that the table no longer has gets a name that none of the table's can have.

use std::{collections::BTreeMap, sync::Arc};

use datafusion::common::ScalarValue;
use greylag_connectors_base::names::match_names;
use parquet::{
    basic::ConvertedType,
    errors::{ParquetError, Result},
    schema::types::{Type, TypePtr},
};
use xxhash_rust::xxh3::xxh3_128;

/// The names of fields that the table lacks begin with this text.
const UNMAPPED: &str = "\0 ";

#[derive(Debug)]
pub(crate) struct Mapping {
    pub columns: Vec<MappedField>,
    fallback: Fallback,
    /// Equal mappings have equal digests.
    pub digest: u128,
}

/// How the columns of a file without field ids are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fallback {
    ExactNames,
    NamesInAnyCase,
    /// The first column has the id 1, and so on.
    Positions,
}

/// A column of a table, or a field of a struct.
#[derive(Debug)]
pub(crate) struct MappedField {
    pub name: String,
    /// The id is `None` if the table goes only by names.
    pub id: Option<i32>,
    /// The names that the field may have in a file.
    pub stored_names: Vec<String>,
    /// The field has this value in the files that lack it. Without a default it is NULL there.
    pub default: Option<ScalarValue>,
    pub shape: Shape,
}

#[derive(Debug)]
pub(crate) enum Shape {
    Leaf,
    Struct(Vec<MappedField>),
    List(Box<Shape>),
    /// The shapes of the keys and of the values.
    Map(Box<Shape>, Box<Shape>),
}

impl Mapping {
    pub(crate) fn new(columns: Vec<MappedField>, fallback: Fallback) -> Self {
        let digest = xxh3_128(format!("{columns:?} {fallback:?}").as_bytes());
        Self { columns, fallback, digest }
    }

    /// Returns the schema of a file with the table's names. It is the same `Arc` if no name changes.
    pub(super) fn rename_columns(&self, root: &TypePtr) -> Result<TypePtr> {
        let columns = root.get_fields();
        let goes_by_position = self.fallback == Fallback::Positions && !columns.iter().any(has_id);
        if goes_by_position && columns.iter().any(|column| column.is_group()) {
            let reason = "it has nested columns without field ids, and its table has no name mapping";
            return Err(ParquetError::General(reason.to_owned()));
        }
        let matched = if goes_by_position {
            match_ids((1..).take(columns.len()).map(Some), &self.columns)
        } else {
            self.match_fields(columns, &self.columns)
        };
        replace_children(root, self.rename_fields(columns, matched)?)
    }

    /// Returns the table's field for each node of the file.
    fn match_fields<'a>(&self, nodes: &[TypePtr], fields: &'a [MappedField]) -> Vec<Option<&'a MappedField>> {
        if nodes.iter().any(has_id) && fields.iter().any(|field| field.id.is_some()) {
            return match_ids(nodes.iter().map(|node| read_id(node)), fields);
        }
        let aliases = fields.iter().flat_map(|field| field.stored_names.iter().map(move |name| (name.as_str(), field)));
        let (wanted, owners): (Vec<&str>, Vec<&MappedField>) = aliases.unzip();
        let stored: Vec<&str> = nodes.iter().map(|node| node.name()).collect();
        let mut matched = vec![None; nodes.len()];
        for (alias, place) in match_names(&wanted, &stored).into_iter().enumerate() {
            if let Some(at) = place
                && (self.fallback == Fallback::NamesInAnyCase || stored[at] == wanted[alias])
            {
                matched[at] = Some(owners[alias]);
            }
        }
        matched
    }

    fn rename_fields(&self, nodes: &[TypePtr], matched: Vec<Option<&MappedField>>) -> Result<Vec<TypePtr>> {
        let renamed = nodes.iter().zip(matched).enumerate().map(|(at, (node, field))| match field {
            Some(field) => rename_node(&self.rename_inside(node, &field.shape)?, &field.name),
            None => rename_node(node, &format!("{UNMAPPED}{at}")),
        });
        renamed.collect()
    }

    /// Renames the fields of the structs in a node. A node of another shape stays, and fails when it is converted.
    fn rename_inside(&self, node: &TypePtr, shape: &Shape) -> Result<TypePtr> {
        if node.is_primitive() {
            return Ok(node.clone());
        }
        let is_list = node.get_basic_info().converted_type() == ConvertedType::LIST;
        let children = match (shape, node.get_fields()) {
            (Shape::Struct(fields), nodes) => self.rename_fields(nodes, self.match_fields(nodes, fields))?,
            (Shape::List(element), [repeated]) if is_list => vec![self.rename_in_list(node, repeated, element)?],
            // A repeated group without an annotation is a list of itself.
            (Shape::List(element), _) => return self.rename_inside(node, element),
            (Shape::Map(key, value), [pairs]) if pairs.is_group() => {
                let parts = pairs.get_fields().iter().zip([key, value]);
                let parts = parts.map(|(part, shape)| self.rename_inside(part, shape));
                vec![replace_children(pairs, parts.collect::<Result<_>>()?)?]
            }
            _ => return Ok(node.clone()),
        };
        replace_children(node, children)
    }

    /// Follows Parquet's rules of backward compatibility, by which the repeated node may be the element itself.
    fn rename_in_list(&self, list: &Type, repeated: &TypePtr, element: &Shape) -> Result<TypePtr> {
        if repeated.is_primitive() {
            return Ok(repeated.clone());
        }
        let has_legacy_name = repeated.name() == "array" || repeated.name() == format!("{}_tuple", list.name());
        match repeated.get_fields() {
            [wrapped] if !has_legacy_name => replace_children(repeated, vec![self.rename_inside(wrapped, element)?]),
            // This legacy name holds whatever the list will be called.
            _ => rename_node(&self.rename_inside(repeated, element)?, "array"),
        }
    }
}

fn match_ids(ids: impl Iterator<Item = Option<i32>>, fields: &[MappedField]) -> Vec<Option<&MappedField>> {
    let by_id: BTreeMap<i32, &MappedField> = fields.iter().filter_map(|field| Some((field.id?, field))).collect();
    ids.map(|id| by_id.get(&id?).copied()).collect()
}

/// Returns whether a name is one that the mapping has given to a field which the table lacks.
pub(super) fn is_unmapped(name: &str) -> bool {
    name.starts_with(UNMAPPED)
}

fn has_id(node: &TypePtr) -> bool {
    node.get_basic_info().has_id()
}

pub(super) fn read_id(node: &Type) -> Option<i32> {
    let info = node.get_basic_info();
    info.has_id().then(|| info.id())
}

fn replace_children(group: &TypePtr, fields: Vec<TypePtr>) -> Result<TypePtr> {
    if fields.len() != group.get_fields().len() {
        return Err(ParquetError::General(format!("the map `{}` has more than keys and values", group.name())));
    }
    if fields.iter().zip(group.get_fields()).all(|(new, old)| Arc::ptr_eq(new, old)) {
        return Ok(group.clone());
    }
    Ok(Arc::new(Type::GroupType { basic_info: group.get_basic_info().clone(), fields }))
}

fn rename_node(node: &TypePtr, name: &str) -> Result<TypePtr> {
    if node.name() == name {
        return Ok(node.clone());
    }
    let info = node.get_basic_info();
    let renamed = match node.as_ref() {
        Type::GroupType { fields, .. } => Type::group_type_builder(name)
            .with_fields(fields.clone())
            .with_repetition(info.repetition())
            .with_converted_type(info.converted_type())
            .with_logical_type(info.logical_type_ref().cloned())
            .with_id(read_id(node))
            .build(),
        Type::PrimitiveType { physical_type, type_length, scale, precision, .. } => {
            Type::primitive_type_builder(name, *physical_type)
                .with_length(*type_length)
                .with_precision(*precision)
                .with_scale(*scale)
                .with_repetition(info.repetition())
                .with_converted_type(info.converted_type())
                .with_logical_type(info.logical_type_ref().cloned())
                .with_id(read_id(node))
                .build()
        }
    };
    renamed.map(Arc::new)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use parquet::schema::{parser::parse_message_type, types::SchemaDescriptor};

    use super::*;

    fn field(name: &str, id: i32, stored: &str, shape: Shape) -> MappedField {
        MappedField { name: name.into(), id: Some(id), stored_names: vec![stored.into()], default: None, shape }
    }

    fn list_paths(fallback: Fallback, columns: &str) -> Result<String> {
        let point = Shape::Struct(vec![field("v", 3, "x", Shape::Leaf)]);
        let fields = vec![field("total", 1, "amount", Shape::Leaf), field("all", 2, "many", Shape::List(point.into()))];
        let root = Arc::new(parse_message_type(&format!("message m {{ {columns} }}")).unwrap());
        let renamed = SchemaDescriptor::new(Mapping::new(fields, fallback).rename_columns(&root)?);
        let paths: Vec<String> = renamed.columns().iter().map(|column| column.path().string()).collect();
        Ok(paths.join(", ").replace(UNMAPPED, "dropped "))
    }

    #[test]
    fn a_field_is_found_in_each_form_of_list() {
        for (list, path) in [
            (
                "optional group many (LIST) { repeated group bag { optional group e { optional int32 x; } } }",
                "all.bag.e.v",
            ),
            ("optional group many (LIST) { repeated group array { optional int32 x; } }", "all.array.v"),
            ("optional group many (LIST) { repeated group many_tuple { optional int32 x; } }", "all.array.v"),
            ("repeated group many { optional int32 x; }", "all.v"),
        ] {
            assert_eq!(list_paths(Fallback::ExactNames, list).unwrap(), path);
        }
    }

    #[test]
    fn ids_come_before_names() {
        for (fallback, columns, paths) in [
            (Fallback::ExactNames, "optional int32 amount = 7; optional int32 b = 1;", "dropped 0, total"),
            (Fallback::ExactNames, "optional int32 total; optional int32 amount;", "dropped 0, total"),
            (Fallback::ExactNames, "optional int32 Amount;", "dropped 0"),
            (Fallback::NamesInAnyCase, "optional int32 Amount;", "total"),
            (Fallback::Positions, "optional int32 b;", "total"),
        ] {
            assert_eq!(list_paths(fallback, columns).unwrap(), paths, "{columns}");
        }
        assert!(list_paths(Fallback::Positions, "optional group many { optional int32 x; }").is_err());
    }
}
