"""The arguments with which `functions.py` calls functions: an ordinary value of each type first, then boundary values."""

VALUES = {
    "bool": ["true", "false"],
    "int2": ["3", "0", "-1", "32767", "-32768"],
    "int4": ["2", "0", "1", "-1", "-7", "13", "2147483647", "-2147483648"],
    "int8": ["5", "0", "-1", "-12", "9223372036854775807", "-9223372036854775808"],
    "float4": ["0.5", "0", "-2.5", "1e30", "NaN", "Infinity"],
    "float8": ["0.5", "0", "1", "-1", "2.5", "-3.5", "90", "1e-300", "1e300", "NaN", "Infinity", "-Infinity"],
    "numeric": ["2.5", "0", "1", "-1", "0.001", "-12.345", "100", "123456789012.5"],
    "text": ["Hello wor1d", "", "l", "o w", " a,b,,c ", "añ€😀", "it''s \"x\" \\ %_"],
    "bytea": ["\\x01ff00", "", "abc"],
    "date": ["2024-02-29", "1970-01-01", "1969-12-31", "2025-03-30", "0001-01-01", "9999-12-31"],
    "time": ["13:04:05.25", "00:00:00", "23:59:59.999999"],
    "timestamp": [
        "2024-02-29 13:04:05.25",
        "1969-12-31 23:59:59.5",
        "2025-03-30 02:30:00",
        "2025-10-26 02:30:00",
        "2021-01-03 00:00:00",
        "0001-01-01 12:00:00",
        "9999-12-30 23:59:59.999999",
    ],
    "timestamptz": [
        "2024-02-29 13:04:05.25+00",
        "1969-12-31 23:59:59.5+00",
        "2025-03-29 02:30:00",
        "2025-10-26 00:30:00+00",
        "2025-10-26 01:30:00+00",
        "2024-12-31 23:30:00+00",
        "1890-06-01 12:00:00+00",
        "2400-07-01 12:00:00+00",
    ],
    "interval": ["1 day 02:03:04.5", "0", "1 mon", "-1 year -2 mons +3 days", "50 hours", "-00:00:00.000001", "15 min"],
    "uuid": ["11111111-1111-4111-8111-111111111111", "FFFFFFFF-0000-0000-0000-000000000000"],
    "json": ['{"b": [1, 2.50, {"c": null}], "a":"x"}', '[1, "l", [2], null]', '"l"', "12", "null", "{}", "[]"],
    "jsonb": ['{"b": [1, 2.50, {"c": null}], "a":"x"}', '[1, "l", [2], null]', '"l"', "12", "null", "{}", "[]", "true"],
    "jsonpath": [
        "$.b[*]",
        "$",
        "$.a",
        "strict $.z",
        "$[0 to 1]",
        "$.b[last].c",
        "$.**",
        "$.* ? (@ > 1)",
        '$.a == "x"',
        '$[*] ? (@ like_regex "^L" flag "i")',
        "$.b.size() + 1",
        "$[*].type()",
        "exists($.b ? (@.c == null))",
    ],
    "_int4": ["{3,1,2,1}", "{}", "{1,NULL}", "{1}"],
    "_text": ["{b,0}", "{}", "{a}", "{l,NULL}", "{b,2,c}", "{0}", "{-1}", '{"x y",""}'],
    "inet": ["192.168.1.5/24", "192.168.1.0/24", "10.0.0.1", "::1"],
    "int4range": ["[1,5)", "[5,9]", "[2,3)", "empty", "(,4)"],
    "daterange": ["[2024-01-01,2024-03-01)", "[2024-02-29,)", "empty"],
}
SPELLING = {"_int4": "int4[]", "_text": "text[]", "numeric": "numeric(20,3)"}

# What the types that stand for any type are tried as.
POLYMORPHIC = [
    {"element": "int4", "array": "_int4", "range": "int4range"},
    {"element": "text", "array": "_text"},
    {"element": "date", "range": "daterange"},
]
ANY = ["text", "int4", "numeric", "bool", "timestamptz", "jsonb", "_text", "interval"]

UNITS = ["day", "year", "quarter", "month", "week", "hour", "minute", "second", "milliseconds", "microseconds"]
UNITS += ["decade", "century", "millennium"]
FIELDS = [*UNITS, "epoch", "dow", "isodow", "doy", "isoyear", "julian", "timezone", "timezone_hour", "timezone_minute"]
ZONES = ["America/New_York", "UTC", "asia/kolkata", "PST", "UTC+3", "+05:30", "Nowhere"]
PATTERNS = ["l+", "(o) (w)", "", "\\s*", ",", "^.", "(x)?o", "\\mw", "[[:digit:]]", "(l)\\1", "o(?= )", "\\d|\\W", "("]
FLAGS = ["i", "", "g", "gi", "n", "x", "q"]
TEMPLATES = [
    "YYYY-MM-DD HH24:MI:SS.US",
    "FMDay, FMDDth Mon YY",
    "IYYY IW ID DDD Q J",
    "HH12 AM TZ OF",
    "999D99",
    "FM0.0S",
]
# Texts that select what a function does, by the function's name and the argument's position.
KEYWORDS = {
    ("date_part", 0): FIELDS,
    ("extract", 0): FIELDS,
    ("date_trunc", 0): UNITS,
    ("date_trunc", 2): ZONES,
    ("timezone", 0): ZONES,
    ("make_timestamptz", 6): ZONES,
    ("to_char", 1): TEMPLATES,
    ("to_date", 0): ["2024-02-29", "2023-02-29"],
    ("to_date", 1): ["YYYY-MM-DD"],
    ("to_timestamp", 0): ["2024-02-29 13:04", "2025-03-30 02:30"],
    ("to_timestamp", 1): ["YYYY-MM-DD HH24:MI"],
    ("to_number", 0): ["12,345.6", "-1"],
    ("to_number", 1): ["99G999D9", "S9"],
    ("encode", 1): ["hex", "base64", "escape"],
    ("decode", 0): ["0aff", "YWJj", ""],
    ("decode", 1): ["hex", "base64", "escape"],
    ("convert_from", 1): ["UTF8"],
    ("convert_to", 1): ["UTF8"],
    ("format", 0): ["%s and %L", "%2$s %I", "%10s|%-5s|", "%%"],
    **{(f"regexp_{name}", 1): PATTERNS for name in ("count", "instr", "like", "match", "matches", "replace", "substr")},
    **{(f"regexp_split_to_{name}", 1): PATTERNS for name in ("array", "table")},
    **{(name, 1): PATTERNS for name in ("~", "~*", "!~", "!~*", "substring")},
    **{(f"regexp_{name}", 2): FLAGS for name in ("like", "match", "matches", "split_to_array", "split_to_table")},
    ("regexp_replace", 2): ["<\\&>", "\\2\\1", "", "$1\\\\"],
    **{key: FLAGS for key in (("regexp_replace", 3), ("regexp_replace", 5), ("regexp_count", 3), ("regexp_substr", 4))},
    ("regexp_instr", 5): FLAGS,
}
# Functions whose result grows with a number get no large ones.
GROWING = {
    "generate_series",
    "repeat",
    "lpad",
    "rpad",
    "array_fill",
    "factorial",
    "round",
    "trunc",
    "power",
    "pow",
    "^",
}
LARGE = ("32767", "32768", "2147483647", "2147483648", "922337", "123456789012", "0001-", "9999-", "1890-", "2400-")

# They tell the time, or describe the server.
UNCOMPARED = {
    *("now", "transaction_timestamp", "statement_timestamp", "version", "current_database", "current_schema"),
    *("current_schemas", "current_user", "session_user", "getpgusername", "current_setting", "txid_current"),
    *("inet_client_addr", "inet_client_port", "inet_server_addr", "inet_server_port"),
    *(f"has_{kind}_privilege" for kind in ("any_column", "column", "database", "function", "schema", "table")),
}
# The differences that `docs/sql.md` states: by verdict, patterns of `statement -- PostgreSQL's error`.
DIFFERENCES = {
    "a value in place of an error": [
        r"value out of range: (over|under)flow|-Infinity.*non-integer power",
        r"(lcm|overlay)\(.*integer out of range",
        r"cannot accumulate|cannot be binned|key value must be scalar|not supported for type date",
        r'invalid value for parameter "subexpr"|to_char\(.*(decimal points|cannot use)|to_reg\w+\(',
    ],
    "an error in place of a value": [
        r"'-?214748364[78]'::int4.*NULL::date|NULL::date.*'-?214748364[78]'|make_interval\(.*'-?214748364[78]'",
        r"make_interval\(.*'1e300'",
        r"'9999-12-31'::date.*daterange|daterange.*'9999-12-31'::date",
        r"::text @@ .*::text|(en|de)code\(.*NULL::text|timezone\('.*'::interval|to_number\(.*'S9'",
    ],
    "another value": [
        r"'(null|true|12|\"l\")'::jsonb ->>? '(0|-1)'",
        r"::int2 << |right\(.*'-2147483648'|to_char\('-00:00:00.000001'|to_char\('1e30'::float4|tstzrange\(",
        r"(upper|lower|initcap|regexp_\w+)\(.*ñ",
    ],
}


def resolve_types(types: list[str]) -> list[tuple[str, ...]]:
    """The signatures to try for a declared one: none if it has a type without values here."""
    found = []
    for choice in POLYMORPHIC:
        names = [name.replace("anycompatible", "any").replace("anynonarray", "anyelement") for name in types]
        names = ["anyelement" if name == "any" and old != "any" else name for name, old in zip(names, types)]
        concrete = ["text" if name == "name" else choice.get(name.removeprefix("any"), name) for name in names]
        found += [tuple(other if name == "any" else name for name in concrete) for other in ANY]
    return [signature for signature in dict.fromkeys(found) if all(name in VALUES for name in signature)]


def list_values(function: str, position: int, type_name: str) -> list[str]:
    """Arguments as SQL, with NULL as the last."""
    values = KEYWORDS.get((function, position), VALUES["text"]) if type_name == "text" else VALUES[type_name]
    if function in GROWING:
        values = [value for value in values if not any(large in value for large in LARGE)]
    if function == "generate_series" and type_name == "interval":
        values = ["100 days", "-1 year", "0"]
    if (function, position) == ("extract", 0):
        return [f"'{value}'::text" for value in values]
    spelled = SPELLING.get(type_name, type_name)
    return [*(f"'{value}'::{spelled}" for value in values), f"NULL::{spelled}"]
