-- What drivers and tools ask about types and keys. A comment names the statement after it.

-- Npgsql 4, types: an array is known by the function that receives it
SELECT space.nspname, kind.typname, kind.oid, kind.typrelid, kind.typbasetype,
  CASE WHEN reader.proname = 'array_recv' THEN 'a' ELSE kind.typtype END AS sort,
  CASE WHEN reader.proname = 'array_recv' THEN kind.typelem WHEN kind.typtype = 'r' THEN rngsubtype ELSE 0 END AS item,
  CASE WHEN reader.proname IN ('array_recv', 'oidvectorrecv') THEN 3 WHEN kind.typtype = 'r' THEN 2 ELSE 0 END AS turn
FROM pg_type kind
JOIN pg_namespace space ON space.oid = kind.typnamespace
JOIN pg_proc reader ON reader.oid = kind.typreceive
LEFT OUTER JOIN pg_class shape ON shape.oid = kind.typrelid
LEFT OUTER JOIN pg_type member ON member.oid = kind.typelem
LEFT OUTER JOIN pg_class member_shape ON member_shape.oid = member.typrelid
LEFT OUTER JOIN pg_range ON pg_range.rngtypid = kind.oid
WHERE (kind.typtype IN ('b', 'r', 'e', 'd') OR (kind.typtype = 'c' AND shape.relkind = 'c')
    OR (reader.proname = 'array_recv' AND member.typtype = 'c' AND member_shape.relkind = 'c'))
  AND ltrim(kind.typname, '_') IN ({types})
ORDER BY turn, kind.oid;

-- Npgsql 8, types: each with the type of its elements
SELECT space.nspname, found.oid, found.typname, found.sort, found.typnotnull, member.oid AS item,
  CASE WHEN member_reader.proname = 'array_recv' THEN 'a' ELSE member.typtype END AS item_sort
FROM (
  SELECT kind.oid, typnamespace, typname, typnotnull, relkind, typcategory,
    CASE WHEN reader.proname = 'array_recv' THEN 'a' ELSE kind.typtype END AS sort,
    CASE WHEN reader.proname = 'array_recv' THEN kind.typelem WHEN kind.typtype = 'r' THEN rngsubtype
      WHEN kind.typtype = 'm' THEN (SELECT rngtypid FROM pg_range WHERE rngmultitypid = kind.oid)
      WHEN kind.typtype = 'd' THEN kind.typbasetype END AS item
  FROM pg_type kind
  LEFT JOIN pg_class shape ON shape.oid = kind.typrelid
  LEFT JOIN pg_proc reader ON reader.oid = kind.typreceive
  LEFT JOIN pg_range ON pg_range.rngtypid = kind.oid) found
LEFT JOIN pg_type member ON member.oid = found.item
LEFT JOIN pg_class member_shape ON member_shape.oid = member.typrelid
LEFT JOIN pg_proc member_reader ON member_reader.oid = member.typreceive
JOIN pg_namespace space ON space.oid = found.typnamespace
WHERE (found.sort IN ('b', 'r', 'm', 'e', 'd') OR (found.sort = 'c' AND found.relkind = 'c')
    OR (found.sort = 'p' AND found.typname IN ('record', 'void', 'unknown'))
    OR (found.sort = 'a' AND (member.typtype IN ('b', 'r', 'm', 'e', 'd') OR member_shape.relkind = 'c')))
  AND ltrim(found.typname, '_') IN ({types})
ORDER BY CASE WHEN found.sort IN ('b', 'e', 'p') THEN 0 WHEN found.sort = 'a' THEN 2 ELSE 1 END, found.oid;

-- Npgsql, fields of composite types
SELECT count(*) FROM (
  SELECT kind.oid, field.attname, field.atttypid FROM pg_type kind
  JOIN pg_namespace space ON space.oid = kind.typnamespace
  JOIN pg_class shape ON shape.oid = kind.typrelid
  JOIN pg_attribute field ON field.attrelid = kind.typrelid
  WHERE kind.typtype = 'c' AND shape.relkind = 'c' AND attnum > 0 AND NOT attisdropped AND nspname = 'desk'
  ORDER BY kind.oid, field.attnum) fields;

-- Npgsql, labels of enums
SELECT count(*) FROM (
  SELECT pg_type.oid, enumlabel FROM pg_enum JOIN pg_type ON pg_type.oid = enumtypid WHERE typname = 'text'
  ORDER BY oid, enumsortorder) labels;

-- referential_constraints
SELECT constraint_name, unique_constraint_schema, unique_constraint_name, match_option, update_rule, delete_rule,
  constraint_catalog = current_database() AS here, unique_constraint_catalog = current_database() AS there
FROM information_schema.referential_constraints WHERE constraint_schema = 'desk' ORDER BY 1;

-- pairs of columns of foreign keys
SELECT own.table_name, own.column_name, own.ordinal_position, other.table_schema, other.table_name, other.column_name
FROM information_schema.referential_constraints link
JOIN information_schema.key_column_usage own USING (constraint_schema, constraint_name)
JOIN information_schema.key_column_usage other ON other.constraint_schema = link.unique_constraint_schema
  AND other.constraint_name = link.unique_constraint_name AND other.ordinal_position = own.position_in_unique_constraint
WHERE link.constraint_schema = 'desk' ORDER BY link.constraint_name, own.ordinal_position;

-- table_constraints and constraint_column_usage
SELECT link.table_name, link.constraint_name, link.is_deferrable, used.table_schema, used.table_name, used.column_name
FROM information_schema.table_constraints link
JOIN information_schema.constraint_column_usage used USING (constraint_schema, constraint_name)
WHERE link.constraint_type = 'FOREIGN KEY' AND link.table_schema = 'desk' ORDER BY 2, 6;

-- pg_constraint
SELECT conname, own.relname, conkey, other.relname, confkey, confupdtype, confdeltype, confmatchtype, convalidated
FROM pg_constraint JOIN pg_class own ON own.oid = conrelid JOIN pg_class other ON other.oid = confrelid
JOIN pg_namespace space ON space.oid = connamespace WHERE contype = 'f' AND nspname = 'desk' ORDER BY conname;
