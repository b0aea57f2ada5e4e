"""REST sources as real APIs need them, and the examples of the manual, against servers that follow their documentation."""

import json
import time
from contextlib import contextmanager
from urllib.parse import parse_qsl

import pytest

from api import Api, Reply
from manual import list_examples

ORDERS = [
    {"id": n, "paid": n % 5 < 3, "lines": [{"n": n}] * 3, "refunds": [] if 10 <= n < 20 else [{"n": n}]}
    for n in range(25)
]
COUNT = "SELECT count(*) FROM api.items"


def list_orders(request):
    start = int(request.query.get("offset", 0)) + 10 * (int(request.query.get("page", 1)) - 1)
    return Reply({"orders": ORDERS[start : start + 10]})


@pytest.mark.parametrize(
    ("paging", "rows", "count"),
    [
        ("offset", "$.orders[*].lines", 75),
        ("offset", "$.orders[?@.paid == true]", 15),
        ("page", "$.orders[*].refunds", 15),
    ],
)
def test_paging_counts_the_items_of_the_reply(mesh, paging, rows, count):
    with Api(list_orders) as api, mesh.declare(api.source({"paging": paging, "rows": rows})):
        assert mesh.column(COUNT) == [count]


@pytest.mark.parametrize(
    ("options", "more", "words"),
    [
        ({}, {"next": "?page=2"}, "announces more rows in `next`"),
        ({}, {"meta": {"total": 25}}, "announces a total of 25"),
        ({}, {"orders": [], "has_more": True}, "announces more rows in `has_more`"),
        ({}, {"offset": "itr/rec"}, "announces more rows in `offset`"),
        ({}, {"links": [{"rel": "next", "href": "?page=2"}]}, "announces more rows in `links`"),
        ({}, {"additional_data": {"pagination": {"next_page": 2}}}, "announces more rows in `next_page`"),
        ({"paging": "page"}, {"total": 25}, "announces a total of 25"),
        ({"paging": "page", "total": "$.total"}, {"total": 9}, "pages may overlap"),
        ({"paging": "page", "total_pages": "$.pages"}, {"pages": 1, "total": 25}, "`first_page`"),
        ({"next": "$.nxet"}, {"next_url": "?page=2"}, "announces more rows in `next_url`"),
        ({"paging": "page", "has_more": "$.more"}, {"more": True}, "it has announced this page"),
    ],
)
def test_an_announced_page_is_never_the_end(mesh, options, more, words):
    def answer(request):
        return Reply(b"", 204) if request.query.get("page") == "2" else Reply({"orders": ORDERS[:10]} | more)

    with Api(answer) as api, mesh.declare(api.source({"rows": "$.orders"} | options)):
        assert words in mesh.error(COUNT)


@pytest.mark.parametrize("header", [{"X-Total-Count": "25"}, {"Content-Range": "0-9/25"}, {"X-Next-Page": "2"}])
def test_a_header_announces_pages_too(mesh, header):
    with Api(lambda _: Reply(ORDERS[:10], headers=header)) as api, mesh.declare(api.source({})):
        assert "announces" in mesh.error(COUNT)


@pytest.mark.parametrize(("options", "stated"), [({}, 25), ({"total": "$.total"}, 25), ({"total": "none"}, 1000)])
def test_offsets_may_begin_at_one_and_only_the_first_page_may_be_counted(mesh, options, stated):
    def answer(request):
        start = int(request.query["offset"]) - 1
        return Reply({"orders": ORDERS[start : start + 10], "total": 0 if start else stated})

    paging = {"rows": "$.orders", "paging": "offset", "first_offset": "1"}
    with Api(answer) as api, mesh.declare(api.source(paging | options)):
        assert mesh.rows("SELECT count(*), count(DISTINCT id) FROM api.items") == [(25, 25)]


@pytest.mark.parametrize(
    ("options", "last"), [({}, {"message": "quota exceeded"}), ({"format": "ndjson"}, {"error": "timed out"})]
)
def test_an_error_after_some_rows_is_no_row(mesh, options, last):
    def answer(request):
        rows = {"id": 1} if options else [{"id": 1}]
        return Reply(rows if request.query["page"] == "1" else last)

    with Api(answer) as api, mesh.declare(api.source({"paging": "page"} | options)):
        assert "error" in mesh.error(COUNT)


def test_a_cursor_may_be_an_object_and_follow_an_empty_page(mesh):
    pages = [{"rows": [], "key": {"at": 1}}, {"rows": [{"n": None}], "key": {"at": 2}}, {"rows": [{"n": 9}, {"n": 10}]}]
    options = {"rows": "$.rows", "paging": "cursor", "next": "$.key", "body": '{"cursor": {"at": 0}}'}
    with Api(lambda request: Reply(pages[json.loads(request.body)["cursor"]["at"]])) as api:
        with mesh.declare(api.source(options)):
            assert mesh.column(COUNT) == [3]
            assert "its sampled values are all null" in mesh.error("SELECT max(n) FROM api.items")
        with mesh.declare(api.source(options | {"sample_pages": "3"})):
            assert mesh.column("SELECT max(n) FROM api.items") == [10]


def test_other_ends_of_a_listing_can_be_declared(mesh):
    def answer(request):
        page = int(request.query["page"])
        if page > 2 and request.path == "/v1/items":
            return Reply({}, 404)
        return Reply({"rows": [[min(page, 2), "x"]], "pages": 2})

    options = {"paging": "page", "rows": "$.rows", "columns": "n, text", "items.empty_status": "404"}
    options |= {"repeated.path": "repeated", "repeated.total_pages": "$.pages"}
    with Api(answer) as api, mesh.declare(api.source(options)):
        for table in ("items", "repeated"):
            assert mesh.rows(f"SELECT n, text FROM api.{table} ORDER BY n") == [(1, "x"), (2, "x")]


def test_a_key_beyond_the_sample_is_not_dropped_from_all_columns(mesh):
    pages = {"1": b'{"id": 1}\n{"id": 2}\n', "2": b'{"id": 3, "late": true}\n', "3": b""}
    options = {"paging": "page", "format": "ndjson"}
    with Api(lambda request: Reply(pages[request.query["page"]])) as api, mesh.declare(api.source(options)):
        assert "a key that the sampled rows lack" in mesh.error("SELECT * FROM api.items")


def test_a_search_is_posted_and_its_parameter_is_a_column(mesh):
    def answer(request):
        body = json.loads(request.body)
        hit = {"title": f"{body.get('q')} {body.get('cursor', 'a')} {body['size']}"}
        return Reply([hit], headers={} if "cursor" in body else {"X-Next": "b"})

    options = {"body": '{"size": 1}', "parameters": "q", "paging": "cursor", "next_header": "X-Next"}
    with Api(answer) as api, mesh.declare(api.source(options)):
        rows = mesh.rows("SELECT q, title FROM api.items WHERE q = 'rust' ORDER BY title")
        assert rows == [("rust", "rust a 1"), ("rust", "rust b 1")]
        assert "needs the values of `q`" in mesh.error("SELECT q FROM api.items")


def test_the_keys_of_a_join_become_filters_and_paths(mesh, disk):
    def answer(request):
        wanted = request.query.get("id") or request.path.removeprefix("/v1/items").strip("/")
        return Reply([order for order in ORDERS if wanted in ("", str(order["id"]))])

    disk.put("wanted", {"t.csv": b"id\n3\n7\n"})
    options = {
        "items.filters": "id",
        "one.path": "items/{key}",
        "one.sample_values": "key=1",
        "types": "one.key=bigint",
    }
    with Api(answer) as api, mesh.declare(api.source(options), disk.source("wanted", "files", "wanted")):
        for table, key, sent in [("items", "id", "/v1/items {}"), ("one", "key", "/v1/items/{} None")]:
            api.requests.clear()
            sql = f"SELECT o.id FROM wanted.t JOIN api.{table} AS o ON o.{key} = t.id ORDER BY 1"
            assert mesh.column(sql) == [3, 7]
            assert {f"{one.path} {one.query.get('id')}" for one in api.requests} == {sent.format(3), sent.format(7)}


@contextmanager
def declare_example(mesh, tmp_path, name, answer):
    """Declares the source `name` of the manual at a server of the test, and yields that server and the statement."""
    examples = zip(list_examples("rest-examples.md", "yaml"), list_examples("rest-examples.md", "sql"), strict=True)
    text, sql = next((text, sql) for text, sql in examples if f"name: {name}\n" in text)
    (tmp_path / "secret").write_text("client:secret")
    with Api(answer) as api:
        lines = []
        for line in text.splitlines():
            key, _, value = line.partition(": ")
            if value.startswith("https://"):
                line = f"{key}: {api.endpoint}/{value.removeprefix('https://').partition('/')[2]}"
            lines.append(f"{key}: file:{tmp_path}/secret" if value.startswith("env:") else line)
        mesh.apply("example.yaml", "\n".join([*lines, "labels: {site: cloud}\n"]))
        try:
            mesh.await_sources({name})
            yield api, sql
        finally:
            mesh.rows(f"DROP SOURCE {name}")


def test_github(mesh, tmp_path):
    limits = []

    def answer(request):
        if limits:
            return limits.pop()
        if request.path.endswith("/comments"):
            number = request.path.split("/")[-2]
            return Reply([{"id": 100 + int(number), "user": {"login": f"reader-{number}"}}])
        assert request.path == "/repos/octocat/Hello-World/issues"
        issues = [{"number": number, "state": state} for number, state in enumerate(["open", "closed", "open"], 1)]
        issues = [issue for issue in issues if request.query.get("state", "open") in ("all", issue["state"])]
        if "page" in request.query:
            return Reply(issues[2:])
        return Reply(issues[:2], headers={"Link": f'<?state={request.query["state"]}&page=2>; rel="next"'})

    with declare_example(mesh, tmp_path, "github", answer) as (_, sql):
        limits.append(Reply({}, 403, {"x-ratelimit-remaining": "0", "x-ratelimit-reset": str(int(time.time()) + 1)}))
        assert mesh.rows(sql) == [(1, "reader-1"), (2, "reader-2"), (3, "reader-3")]
        assert mesh.column("SELECT number FROM github.issues WHERE state = 'closed'") == [2]


def test_stripe(mesh, tmp_path):
    charges = [{"id": f"ch_{n}", "amount": 100 * n, "currency": "eur", "created": 1767225600 + n} for n in range(3)]

    def answer(request):
        start = int(request.query.get("starting_after", "ch_-1").removeprefix("ch_")) + 1
        return Reply({"object": "list", "data": charges[start : start + 2], "has_more": start + 2 < len(charges)})

    with declare_example(mesh, tmp_path, "stripe", answer) as (api, sql):
        assert mesh.rows(sql) == [("eur", 300)]
        assert api.requests[-1].query == {"limit": "100", "created[gte]": "1767225600", "starting_after": "ch_1"}


def test_jira(mesh, tmp_path):
    def answer(request):
        is_last = "nextPageToken" in json.loads(request.body)
        issues = [{"key": f"SHOP-{1 + is_last}", "fields": {"status": {"name": "Done"}}}]
        return Reply({"issues": issues, "isLast": is_last} | ({} if is_last else {"nextPageToken": "next"}))

    with declare_example(mesh, tmp_path, "jira", answer) as (api, sql):
        assert mesh.rows(sql) == [("SHOP-1", "Done"), ("SHOP-2", "Done")]
        last = api.requests[-1]
        assert last.path == "/rest/api/3/search/jql" and last.headers["authorization"].startswith("Basic ")
        assert json.loads(last.body)["jql"] == "project = SHOP AND resolved >= -7d"


def test_odata(mesh, tmp_path):
    def answer(request):
        if request.path.endswith("/token"):
            assert dict(parse_qsl(request.body.decode()))["scope"] == "https://graph.microsoft.com/.default"
            return Reply({"token_type": "Bearer", "expires_in": 3599, "access_token": "issued"})
        if request.headers["authorization"] != "Bearer issued":
            return Reply({}, 401)
        link = {} if "$skiptoken" in request.query else {"@odata.nextLink": f"{request.path}?$skiptoken=x"}
        return Reply({"value": [{"id": str(len(link)), "department": "Sales"}]} | link)

    with declare_example(mesh, tmp_path, "graph", answer) as (_, sql):
        assert mesh.rows(sql) == [("Sales", 2)]
