"""Cases of single files as people export them: CSV in its dialects, JSON and workbooks."""

import codecs
import csv
import gzip
import json
from collections.abc import Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal

import polars
import pyarrow
import pyarrow.csv

from cases import FIRST, LAST, SALES, SALES_ROWS, Case
from layouts import DUCKDB_SALES, numbered
from writers import capture, column_to_csv, copy_from_duckdb, to_csv, to_lines, to_ndjson, to_xlsx, to_zstd

CSV, OBJECTS, LINES = to_csv(SALES), SALES.to_pylist(), to_lines(SALES)
TOWNS = pyarrow.table({"id": [1, 2], "town": ["Malmö", "Besançon, 5 €"]})
TOWN_ROWS = numbered("Malmö", "Besançon, 5 €")
NEW_YEAR = numbered(date(2023, 12, 31), date(2024, 1, 15))
GREATEST = "SELECT max(amount) FROM {t}"
NAMED = "SELECT id, region, amount FROM {t} ORDER BY id"


def amounts(values: Sequence[str], delimiter: str = ",") -> dict[str, bytes]:
    return {".csv": column_to_csv("amount", values, delimiter=delimiter)}


def days(*values: str) -> dict[str, bytes]:
    return {".csv": column_to_csv("day", values)}


DIALECTS = [
    Case("csv_python", {".csv": CSV}),
    Case("csv_pyarrow", {".csv": capture(lambda file: pyarrow.csv.write_csv(SALES, file))}),
    Case("csv_polars", {".csv": capture(polars.DataFrame(SALES).write_csv)}),
    Case("csv_duckdb", {".csv": copy_from_duckdb(DUCKDB_SALES, "FORMAT csv")[""]}),
    Case("csv_gz", {".csv.gz": gzip.compress(CSV)}),
    Case("csv_zst", {".csv.zst": to_zstd(CSV)}),
    Case("gzip_members", {".csv.gz": gzip.compress(CSV[:30]) + gzip.compress(CSV[30:])}),
    Case("zstd_frames", {".csv.zst": to_zstd(CSV[:30]) + to_zstd(CSV[30:])}),
    Case("tsv", {".tsv": to_csv(SALES, delimiter="\t")}),
    Case("semicolons", {".csv": to_csv(SALES, delimiter=";")}),
    Case("tabs", {".csv": to_csv(SALES, delimiter="\t")}),
    Case("bars", {".csv": to_csv(SALES, delimiter="|")}),
    Case("commas_in_semicolons", {".csv": to_csv(TOWNS, delimiter=";")}, rows=TOWN_ROWS),
    Case("one_column", {".csv": b"note\na;b\nc\n"}, "SELECT note FROM {t} ORDER BY 1", [("a;b",), ("c",)]),
    Case("no_last_break", {".csv": CSV.rstrip()}),
    Case("carriage_returns", {".csv": to_csv(SALES, lineterminator="\r")}),
    Case("only_header", {".csv": to_csv(SALES.slice(0, 0))}, NAMED, []),
    Case("breaks_in_quotes", {".csv": column_to_csv("note", ['a\n"b",c', "d"])}, rows=numbered('a\n"b",c', "d")),
    Case("empty_and_null", {".csv": b'id,note\n1,""\n2,\n3,a\n'}, rows=numbered("", None, "a")),
    Case("utf8_bom", {".csv": to_csv(SALES, "utf-8-sig")}, NAMED),
    Case("utf16", {".csv": to_csv(TOWNS, "utf-16")}, rows=TOWN_ROWS),
    Case(
        "utf16_big_endian", {".csv": codecs.BOM_UTF16_BE + to_csv(TOWNS, "utf-16-be", delimiter="\t")}, rows=TOWN_ROWS
    ),
    Case("windows_1252", {".csv": to_csv(TOWNS, "cp1252")}, rows=TOWN_ROWS),
    Case("windows_1252_short", {".csv": "id,town\n1,Malmö\n".encode("cp1252")}, rows=numbered("Malmö")),
    Case(
        "windows_1252_late",
        {".csv": ("town\n" + "Gothenburg\n" * 30_000 + "Malmö\n").encode("cp1252")},
        "SELECT max(town) FROM {t}",
        [("Malmö",)],
        "encoding",
    ),
    Case("title_row", {".csv": b"Sales 2024,,\r\n" + CSV}, NAMED),
    Case("title_and_empty_row", {".csv": b"Sales 2024\r\n\r\n" + CSV}, NAMED),
    Case("trailing_empty_rows", {".csv": CSV + b"\r\n\r\n"}),
    Case("line_of_blanks", {".csv": CSV + b"  \r\n"}),
    Case("rows_of_delimiters", {".csv": CSV.replace(b"\r\n3", b"\r\n,,\r\n3") + b",,\r\n"}),
    Case("null_row", {".csv": CSV + b",,\r\n"}, rows=[*SALES_ROWS, (None,) * 3], options={"empty_rows": "keep"}),
    Case("null_row_of_two", {".csv": b"id,note\n1,a\n,\n"}, rows=[(1, "a"), (None, None)]),
    Case("banner_row", {".csv": b"Order,,Money,\nid,region,amount,tax\n1,north,10,2\n"}, NAMED, SALES_ROWS[:1]),
    Case("trailing_empty_columns", {".csv": b"id,amount,,\n1,10,,\n"}, "SELECT id, amount FROM {t}", [(1, 10)]),
    Case(
        "quote_at_start",
        {".tsv": b'id\ttitle\n1\t"Blue" edition\n'},
        rows=numbered('"Blue" edition'),
        error="quote_at_start.tsv",
    ),
]

VALUES = [
    Case(
        "number_quoted_empty",
        {".csv": column_to_csv("amount", [9, None, 100], quoting=csv.QUOTE_ALL)},
        GREATEST,
        [(100,)],
    ),
    Case("number_blank", amounts([" 9", " 100"]), GREATEST, [(100,)]),
    Case("number_exponent", amounts(["9.5", "1e+20"]), GREATEST, [(10**20,)]),
    Case("number_beyond_bigint", amounts(["9", str(2**64 + 1)]), GREATEST, [(2**64 + 1,)]),
    Case("decimal_comma", amounts(["9,5", "100,25"], ";"), GREATEST, [(100.25,)]),
    Case("leading_zeros", amounts(["007", "12"]), rows=numbered("007", "12")),
    Case("phone_numbers", amounts(["+49151", "+4312"]), rows=numbered("+49151", "+4312")),
    Case(
        "late_digits",
        {".csv": b"amount\n" + b"1.5\n" * 151_234 + b"1.125\n" + b"1.5\n" * 48_765},
        "SELECT sum(amount) FROM {t}",
        [(Decimal("299999.625"),)],
    ),
    Case(
        "late_fraction",
        {".csv": b"amount\n" + b"1\n" * 151_234 + b"1.5\n" + b"1\n" * 48_765},
        "SELECT sum(amount) FROM {t}",
        [(Decimal("200000.5"),)],
        "late_fraction.csv",
    ),
    Case("booleans", {".csv": column_to_csv("flag", [True, False, None])}, rows=numbered(True, False, None)),
    Case("date_iso", days("2023-12-31", "2024-01-15"), rows=NEW_YEAR),
    Case("date_us", days("12/31/2023", "01/15/2024"), "SELECT id FROM {t} WHERE day >= '2024-01-01'", [(2,)]),
    Case("date_us_short", days("12/31/2023", "1/15/2024"), rows=NEW_YEAR),
    Case("date_british", days("31/12/2023", "15/01/2024"), rows=NEW_YEAR),
    Case("date_dots", days("31.12.2023", "15.01.2024"), rows=NEW_YEAR),
    Case("date_slashes", days("2023/12/31", "2024/01/15"), rows=NEW_YEAR),
    Case("date_ambiguous", days("03/04/2024", "05/06/2024"), rows=numbered("03/04/2024", "05/06/2024")),
    Case(
        "date_ambiguous_filter", days("03/04/2024"), "SELECT * FROM {t} WHERE day >= '2024-01-01'", None, "date_order"
    ),
    *(
        Case(f"date_ambiguous_use_{number}", days("03/04/2024"), f"SELECT {use} FROM {{t}}", None, "date_order")
        for number, use in enumerate(["day = DATE '2024-03-04'", "extract(month FROM day)", "date_trunc('year', day)"])
    ),
    Case("date_ambiguous_sort", days("03/04/2024", "05/02/2024"), "SELECT * FROM {t} ORDER BY day", None, "date_order"),
    Case("date_ambiguous_max", days("03/04/2024", "05/02/2024"), "SELECT max(day) FROM {t}", None, "date_order"),
    Case("date_both_orders", days("13/04/2024", "04/13/2024"), rows=numbered("13/04/2024", "04/13/2024")),
    Case("time_of_day", {".csv": column_to_csv("seen", [time(12, 12, 12)])}, rows=numbered(time(12, 12, 12))),
    Case(
        "timestamps", {".csv": column_to_csv("seen", ["2024-01-05 09:00:00"])}, rows=numbered(datetime(2024, 1, 5, 9))
    ),
]

OPTIONS = [
    Case("option_null", amounts(["9", "NA", "100"]), GREATEST, [(100,)], options={"null": "NA"}),
    Case("option_thousands", amounts(["950", "1,200"]), GREATEST, [(1200,)], options={"decimal_mark": "."}),
    Case("option_comma", amounts(["950,5", "1.200"], ";"), GREATEST, [(1200,)], options={"decimal_mark": ","}),
    Case("option_dmy", days("03/04/2024"), rows=numbered(date(2024, 4, 3)), options={"date_order": "dmy"}),
    Case("option_mdy", days("03/04/2024"), rows=numbered(date(2024, 3, 4)), options={"date_order": "mdy"}),
    Case(
        "option_types",
        {".csv": b"id,code,day,price\n1,12,12/31/2023,2.5\n"},
        rows=[(1, "12", date(2023, 12, 31), Decimal("2.50"))],
        options={"types": "option_types.code=text, option_types.day=date, option_types.price=decimal(9,2)"},
    ),
    Case("option_delimiter", {".csv": b"a;b\n1;2\n"}, "SELECT * FROM {t}", [("1;2",)], options={"delimiter": ","}),
    Case(
        "option_header",
        {".csv": CSV.split(b"\n", 1)[1]},
        "SELECT * FROM {t} ORDER BY 1",
        options={"header": "false"},
    ),
    Case("option_skip_rows", {".csv": b"made,by,me\non,a,Monday\n" + CSV}, NAMED, options={"skip_rows": "2"}),
    Case(
        "option_encoding",
        {".csv": "id,town\n1,Łódź\n".encode("cp1250")},
        rows=numbered("Łódź"),
        options={"encoding": "windows-1250"},
    ),
    Case(
        "option_quote",
        {".txt": b'id\ttitle\n1\t"Blue" edition\n2\t"Red\n'},
        rows=numbered('"Blue" edition', '"Red'),
        options={"format": "csv", "delimiter": "tab", "quote": "none"},
    ),
]

JSON = [
    Case("ndjson_polars", {".ndjson": capture(polars.DataFrame(SALES).write_ndjson)}),
    Case("ndjson_duckdb", {".json": copy_from_duckdb(DUCKDB_SALES, "FORMAT json")[""]}),
    Case("ndjson_bom", {".jsonl": codecs.BOM_UTF8 + to_ndjson(OBJECTS)}),
    Case("json_array", {".json": capture(polars.DataFrame(SALES).write_json)}),
    Case("json_array_indented", {".json": json.dumps(OBJECTS, indent=2).encode()}),
    Case("json_array_gz", {".json.gz": gzip.compress(json.dumps(OBJECTS).encode())}),
    Case("json_object", {".json": json.dumps(OBJECTS[0], indent=2).encode()}, rows=SALES_ROWS[:1]),
    Case(
        "json_nan",
        {".jsonl": to_ndjson({"id": at, "x": float(x)} for at, x in enumerate(["1.5", "nan", "inf", "-inf"]))},
        "SELECT x::text FROM {t} ORDER BY id",
        [("1.5",), ("NaN",), ("Infinity",), ("-Infinity",)],
    ),
    Case(
        "json_nested",
        {".jsonl": to_ndjson([{"id": 1, "person": {"city": "Graz"}, "tags": ["a", "b"]}, {"id": 2, "tags": None}])},
        "SELECT person::jsonb ->> 'city', tags::jsonb ->> 1 FROM {t} ORDER BY id",
        [("Graz", "b"), (None, None)],
    ),
    Case(
        "json_times",
        {".jsonl": to_ndjson([{"id": 1, "ts": "2024-01-05T09:00:00"}, {"id": 2, "ts": "2024-01-05T15:00:00"}])},
        "SELECT id FROM {t} WHERE ts > '2024-01-05 12:00:00'",
        [(2,)],
    ),
    Case("json_escapes", {".jsonl": to_ndjson([{"id": 1, "note": 'ö🦆\n"]}'}])}, rows=numbered('ö🦆\n"]}')),
    Case("json_missing_keys", {".jsonl": to_ndjson([{"id": 1}, {"n": 5, "id": 2}])}, rows=numbered(None, 5)),
]

WORKBOOKS = [
    Case("xlsx", {".xlsx": to_xlsx({"Sheet1": LINES})}),
    Case(
        "xlsx_sheets",
        {".xlsx": to_xlsx({"first": to_lines(FIRST), "last": to_lines(LAST)})},
        "SELECT * FROM {t}_first UNION ALL SELECT * FROM {t}_last ORDER BY id",
    ),
    Case("xlsx_title", {".xlsx": to_xlsx({"Sheet1": [["Sales 2024"], [], *LINES]})}, NAMED),
    Case("xlsx_offset", {".xlsx": to_xlsx({"Sheet1": [[], *([None, *line] for line in LINES)]})}, NAMED),
    Case(
        "xlsx_types",
        {
            ".xlsx": to_xlsx(
                {
                    "Sheet1": [
                        ["id", "code", "price", "paid", "day", "seen", "clock"],
                        [1, "007", 2.5, True, date(2024, 2, 29), datetime(2024, 1, 5, 9, 30), time(12, 12, 12)],
                        [2],
                    ]
                }
            )
        },
        rows=[
            (1, "007", 2.5, True, date(2024, 2, 29), datetime(2024, 1, 5, 9, 30), time(12, 12, 12)),
            (2, None, None, None, None, None, None),
        ],
    ),
    Case("xlsx_1904", {".xlsx": to_xlsx({"Sheet1": [["id", "day"], *NEW_YEAR]}, epoch_1904=True)}, rows=NEW_YEAR),
]

MISSING = [
    *(
        Case(f"missing_{number}", amounts(["9.5", mark, "100.25"]), GREATEST, [(100.25,)])
        for number, mark in enumerate(["NA", "N/A", "#N/A", "NULL", "\\N"])
    ),
    Case("missing_day", days("2023-12-31", "NA"), rows=numbered(date(2023, 12, 31), None)),
    Case("namibia", amounts(["NA", "DE"]), rows=numbered("NA", "DE")),
    Case("doubtful_dash", amounts(["9", "-", "100"]), GREATEST, None, "`null`"),
    Case("declared_dash", amounts(["9", "-", "100"]), GREATEST, [(100,)], options={"null": "-"}),
    Case("rare_mark", amounts(["9", "k.A.", "100"]), GREATEST, None, "`null`"),
    Case("withheld_counts", amounts(["9", "<=5", "100"]), GREATEST, None, "`null`"),
    Case("mostly_words", amounts(["9", "few", "many"]), GREATEST, [("many",)]),
    Case("clock_without_seconds", amounts(["9:30", "14:00"]), GREATEST, None, "`time`"),
    Case("blanks_between_thousands", amounts(["950", "1 000"]), GREATEST, None, "`replace`"),
    Case("plus_signs", amounts(["+5", "-3", "+12"]), GREATEST, [(12,)]),
    Case("points_between_semicolons", amounts(["126.329", "77.130", "950"], ";"), GREATEST, None, "`decimal_mark`"),
    Case(
        "nanoseconds",
        days("2024-01-01T10:00:00.123456789Z", "2024-01-01T11:00:00.1234567+02:00"),
        "SELECT id FROM {t} ORDER BY day",
        [(2,), (1,)],
    ),
    Case("xlsx_number_as_text", {".xlsx": to_xlsx({"Sheet1": [["amount"], [9], ["10"], [100]]})}, GREATEST, [(100,)]),
    Case(
        "xlsx_durations",
        {".xlsx": to_xlsx({"Sheet1": [["amount"], *([timedelta(hours=hours)] for hours in (9, 36, 100))]})},
        "SELECT extract(epoch FROM max(amount)), extract(epoch FROM sum(amount)) FROM {t}",
        [(100 * 3600, 145 * 3600)],
    ),
]

COUNT = "SELECT count(*) FROM {t}"
ONE_NAME = b"name,,\nAda,,\nBo,left,May\nCy,new,June\n"
GUESTS = {".xlsx": to_xlsx({"guests": [["name"], ["Ada"], ["Bo", "left", "May"], ["Cy"]], "sales": LINES})}

FORMS = [
    Case("pandas_series", {".csv": b",score\nAda,NA\nBo,3\nCy,4\n"}, "SELECT count(*), sum(score) FROM {t}", [(3, 7)]),
    Case(
        "two_tables",
        {".csv": b"name,town\nAda,Ulm\nBo,Pau\n\nitem,n,price\ntea,1,2\n"},
        "SELECT * FROM {t}",
        None,
        "GL3003",
    ),
    Case("comma_ends_rows", {".csv": b"id,name\n1,x,\n2,y,\n"}, rows=numbered("x", "y")),
    Case("blank_before_quote", {".csv": b'id, name, n\n6, "Soap, mild", 2\n'}, rows=[(6, "Soap, mild", 2)]),
    Case("backslash_escapes", {".csv": b'id,note\n1,"a \\"b\\", c"\n'}, rows=numbered('a "b", c')),
    Case("backslash_as_text", {".csv": b'id,path\n1,"C:\\"\n2,"D:\\x"\n'}, rows=numbered("C:\\", "D:\\x")),
    Case("comments_above", {".csv": b"# Sales, all regions\n# of 2024\n" + CSV}),
    Case(
        "header_among_comments",
        {".csv": b"# Towns\n#name,town\nAda,Ulm\nBo,Pau\n"},
        'SELECT "#name" FROM {t} ORDER BY 1',
        [("Ada",), ("Bo",)],
    ),
    Case("comment_of_full_width", {".csv": b"# by Ada, today\nid,n\n1,9\n"}, COUNT, None, "`skip_rows`"),
    Case("title_above_texts", {".csv": b"Staff of 2024,,\nname,town,team\nAda,Ulm,red\n"}, COUNT, [(1,)]),
    Case("one_named_column", {".csv": ONE_NAME}, COUNT, None, "`skip_rows`"),
    Case("one_named_column_declared", {".csv": ONE_NAME}, COUNT, [(3,)], options={"skip_rows": "0"}),
    Case("xlsx_one_named_column", GUESTS, "SELECT count(*) FROM {t}_guests", None, "`skip_rows`"),
    Case("xlsx_beside_one_named_column", GUESTS, "SELECT * FROM {t}_sales ORDER BY id"),
    Case("ditto_marks", {".tsv": b'id\tnote\n1\t"\n2\t"\n'}, rows=numbered('"', '"')),
    Case("breaks_between_tabs", {".tsv": b'id\tnote\n1\t"a\nb"\n'}, rows=numbered("a\nb")),
    Case(
        "late_backslash",
        {".csv": b"id,note\n" + b'1,"x"\n' * 200 + b'2,"\\"Hi\\" there"\n'},
        "SELECT note FROM {t} WHERE id = 2",
        [('"Hi" there',)],
        "`escape`",
    ),
    Case("end_of_file_mark", {".csv": CSV + b"\x1a"}),
    Case("comments_between", {".csv": CSV + b"% more, later\r\n"}, options={"comment": "%"}),
    Case(
        "xlsx_years_as_names",
        {".xlsx": to_xlsx({"Sheet1": [["People"], ["town", 2022, 2023], ["Ulm", 126, 128], ["Pau", 75, 77]]})},
        'SELECT sum("2023") FROM {t}',
        [(205,)],
    ),
]

EXPORTS = DIALECTS + VALUES + MISSING + FORMS + OPTIONS + JSON + WORKBOOKS
