"""Results in other libraries, as streams, and on a screen."""

import duckdb
import greylag
import pandas
import polars
import pyarrow
import pytest

from machines import wait_for_rows

ROWS = "SELECT n, 'a text of some length ' || n AS text FROM generate_series(1, 50000) AS t (n)"
ENDLESS = "SELECT * FROM generate_series(1, 1000000000000)"
RUNNING = "SELECT count(*) FROM system.queries WHERE state = 'running' AND sql LIKE '%1000000' || '000000%'"
SUMS = {
    "pyarrow": lambda rows: sum(pyarrow.table(rows)["n"].to_pylist()),
    "polars": lambda rows: polars.DataFrame(rows)["n"].sum(),
    "pandas": lambda rows: pandas.DataFrame.from_arrow(rows)["n"].sum(),
    "duckdb": lambda rows: duckdb.connect().sql("SELECT coalesce(sum(n), 0) FROM rows").fetchall()[0][0],
    "loop": lambda rows: sum(row[0] for row in rows),
}


@pytest.mark.parametrize("add_up", SUMS.values(), ids=SUMS)
def test_a_reader_gets_all_rows_or_an_error(db, add_up):
    result, stream = db.sql(ROWS), db.stream(ROWS)
    assert [add_up(rows) for rows in (result, result, stream, db.execute(ROWS))] == [50000 * 50001 // 2] * 4
    assert add_up(db.sql(f"{ROWS} WHERE n < 0")) == add_up(db.stream(f"{ROWS} WHERE n < 0")) == 0
    with pytest.raises(Exception, match="only once"):
        add_up(stream)
    with pytest.raises(Exception, match="GL1008"):
        add_up(db.stream("SELECT 1 / (i - 50000) AS n FROM generate_series(1, 60000) AS t (i)"))
    with db.stream(ROWS) as closed:
        pass
    with pytest.raises(Exception, match="GL5003"):
        add_up(closed)


def test_libraries_share_the_buffers(db):
    def locate_data(table):
        return [{chunk.buffers()[-1].address for chunk in column.chunks} for column in table.columns]

    result = db.sql(ROWS)
    own = locate_data(result.to_arrow())
    assert locate_data(pyarrow.table(result)) == own
    assert locate_data(pyarrow.Table.from_pandas(result.to_pandas())) == own
    columns = {series.name: pyarrow.chunked_array(series) for series in result.to_polars()}
    assert locate_data(pyarrow.table(columns)) == own


def test_polars_gets_texts_of_every_length(embedded):
    text = "CASE WHEN n % 7 > 0 THEN substr('grågås, a wild goose 🪿', 1 + n % 5, n % 23) END"
    for rows in (0, 1, 30, 100_000):
        result = embedded.sql(f"SELECT n, {text} AS t FROM generate_series(1, {rows}) AS t (n) OFFSET 3")
        frame = result.to_polars()
        pyarrow.chunked_array(frame["t"]).validate(full=True)
        assert frame.equals(polars.DataFrame(result)) and frame.rows() == result.fetchall()


def test_a_stream_that_nobody_refers_to_is_cancelled(db):
    stream = db.stream(ENDLESS)
    assert next(iter(stream)) == (1,)
    assert db.sql(RUNNING).fetchall() == [(1,)]
    del stream
    wait_for_rows(lambda: db, RUNNING, [(0,)])


def test_a_stream_keeps_its_node():
    assert pyarrow.table(greylag.connect().stream(ROWS)).num_rows == 50000
    assert pyarrow.RecordBatchReader.from_stream(greylag.connect().stream(ROWS)).read_all().num_rows == 50000


def test_text_stays_text_on_a_screen(embedded):
    result = embedded.sql('SELECT ? AS "<b>", NULL AS nothing, ? AS long', ["<script>\x1b[2J\u202e\n", "x" * 10**5])
    page = result._repr_html_()
    assert "&lt;script&gt;" in page and "<script" not in page and "<b>" not in page and len(page) < 2000
    assert r"<script>\x1B[2J\u202E\n" in repr(result)
    lines = repr(embedded.sql(f"{ROWS} ORDER BY n")).splitlines()
    assert (len(lines), lines[-1]) == (27, "50,000 rows (20 shown), 2 columns") and "50000" in lines[-3]
