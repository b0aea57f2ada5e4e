//! Finds the logical types of columns that are read as text.

use greylag_ports::logical_type::{LogicalType, Rules};

use super::types::{PgType, Scalar};

/// Most bytes of an enum's labels as JSON. They are part of the schema for each column; a larger enum is opaque.
const LABEL_BYTES_MAX: usize = 64 << 10;
/// Types that compare as their text does, or that PostgreSQL cannot compare at all.
const TEXTUAL: [&str; 7] = ["bit", "varbit", "xml", "jsonpath", "point", "polygon", "refcursor"];
/// Types whose equal values have equal texts. So have enums, and arrays and rows of all these.
const CANONICAL: &str = "{bool,int2,int4,int8,oid,text,varchar,name,bytea,uuid,date,time,timetz,timestamp,timestamptz,\
    money,bit,varbit,inet,cidr,macaddr,macaddr8,tsvector,tsquery,pg_lsn,tid,xid,xid8,regclass,regtype,regrole,regconfig,\
    regnamespace,int4range,int8range,daterange,tsrange,tstzrange,int4multirange,int8multirange,datemultirange,\
    tsmultirange,tstzmultirange,hstore,ltree,geometry,geography}";

/// SQL for the facts about the column `a`, whose type without domains is `b`: see [`find_type`].
pub(crate) fn select_facts() -> String {
    // `definition` notices new labels through one domain. PostgreSQL has no operators for a domain over an enum.
    format!(
        "b.typname, b.typtype, \
         CASE WHEN b.typtype = 'e' AND b.oid IN (a.atttypid, (SELECT typbasetype FROM pg_type WHERE oid = a.atttypid)) \
            THEN to_json(ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = b.oid ORDER BY enumsortorder)) END, \
         CASE WHEN b.typtype = 'c' OR b.typtype = 'e' AND b.oid <> a.atttypid THEN NULL \
            WHEN b.typtype <> 'b' OR b.typcategory = 'A' THEN 'pg_catalog' \
            ELSE (SELECT nspname FROM pg_namespace WHERE oid = b.typnamespace AND has_schema_privilege(oid, 'USAGE')) END, \
         (SELECT bool_and(typtype = 'e' OR typname = ANY ('{CANONICAL}')) FROM pg_type WHERE oid = ANY (CASE \
            WHEN b.typtype = 'c' THEN ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = b.typrelid AND attnum > 0) \
            WHEN b.typcategory = 'A' THEN ARRAY[b.typelem] ELSE ARRAY[b.oid] END)), \
         (SELECT CASE coalesce(d->>'datlocprovider', 'c') WHEN 'c' THEN d->>'datctype' ELSE d->>'datlocale' END \
            IN ('C', 'POSIX') FROM pg_database, to_jsonb(pg_database) d WHERE datname = current_database())"
    )
}

/// `None` if the values compare as Arrow's type does.
pub(crate) fn find_type(pg_type: PgType, type_name: &str, facts: [&str; 6]) -> Option<LogicalType> {
    let [own_name, kind, labels, operator_schema, is_canonical, only_ascii] = facts;
    let known = match pg_type {
        PgType::Array(Scalar::Uuid) => return Some(LogicalType::new("uuid", Rules::Uuid)),
        PgType::Array(Scalar::Jsonb) => return Some(LogicalType::new("jsonb", Rules::Jsonb)),
        PgType::Scalar(Scalar::Uuid | Scalar::Jsonb | Scalar::Printed) => match (kind, own_name) {
            ("e", _) if labels.len() <= LABEL_BYTES_MAX => serde_json::from_str(labels).ok().map(Rules::Enum),
            ("b", "citext") => Some(Rules::CaseInsensitive { only_ascii: only_ascii == "t" }),
            ("b", name) if TEXTUAL.contains(&name) => return None,
            // The names of all other types have a schema.
            _ => Rules::find_builtin(type_name),
        },
        _ => return None,
    };
    Some(LogicalType {
        name: type_name.to_owned(),
        rules: known.unwrap_or(Rules::Opaque { is_canonical: is_canonical == "t" }),
        operator_schema: (!operator_schema.is_empty()).then(|| operator_schema.to_owned()),
    })
}
