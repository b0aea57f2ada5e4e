"""REST sources at a restricted edge."""

import gzip
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from decimal import Decimal

import pytest

from api import Api, Reply
from manual import list_examples
from mesh import Refusal
from processes import PATIENCE_SECONDS

ITEMS = [{"id": n, "state": ["open", "OPEN", "a&b=c #ü"][n % 3]} for n in range(23)]
ALL = [(item["id"], item["state"]) for item in ITEMS]
SCAN = "SELECT id, state FROM api.items ORDER BY id"
BY_OFFSET = {"rows": "$.data", "paging": "offset"}


def list_items(request):
    """Five rows a page, in every kind of paging. Like many servers, it compares without case."""
    query = request.query
    start = int(query.get("offset", 0)) + 5 * (int(query.get("page", 1)) - 1) + int(query.get("after", -1)) + 1
    kept = [item for item in ITEMS if query.get("status", item["state"]).lower() == item["state"].lower()]
    kept = [item for item in kept if item["id"] >= int(query.get("from", 0))]
    link = f"?offset={start + 5}" if start + 5 < len(kept) else None
    body = {"data": kept[start : start + 5], "link": link, "more": bool(link), "cursor": link and str(start + 4)}
    return Reply(body, headers={"Link": f'</v1/items>; rel="first", <{link}>; rel="next"'} if link else {})


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"next": "$.link"},
        {"paging": "offset"},
        {"paging": "page", "has_more": "$.more"},
        {"paging": "cursor", "next": "$.cursor", "page_parameter": "after"},
        {"items.paging": "cursor", "items.next": "$.data[-1].id", "items.page_parameter": "after"},
    ],
    ids=str,
)
def test_each_row_comes_once(mesh, options):
    with Api(list_items) as api, mesh.declare(api.source({"rows": "$.data[*]"} | options)):
        assert mesh.rows(SCAN) == ALL
        assert mesh.rows("SELECT count(*) FROM api.items") == [(23,)]


def test_pages_may_be_compressed(mesh):
    def answer(request):
        return Reply(gzip.compress(json.dumps(ITEMS).encode()), headers={"Content-Encoding": "gzip"})

    with Api(answer) as api, mesh.declare(api.source({})):
        assert mesh.rows(SCAN) == ALL and api.requests[-1].headers["accept-encoding"] == "gzip"


def test_filters_become_parameters_and_are_checked_again(mesh):
    with Api(list_items) as api, mesh.declare(api.source(BY_OFFSET | {"filters": "state=status, id>=from"})):
        for condition, expected, sent in [
            ("state = 'a&b=c #ü' AND id > 17", [20], {("a&b=c #ü", "17")}),
            ("state IN ('open', 'OPEN') AND id < 4", [0, 1, 3], {("open", None), ("OPEN", None)}),
            ("(state = 'open' OR id = 1) AND id < 4", [0, 1, 3], {(None, None)}),
        ]:
            api.requests.clear()
            assert mesh.column(f"SELECT id FROM api.items WHERE {condition} ORDER BY id") == expected
            assert {(request.query.get("status"), request.query.get("from")) for request in api.requests} == sent
        assert "no past versions" in mesh.error("SELECT * FROM api.items FOR VERSION AS OF 1")


def test_a_limit_ends_an_endless_listing(mesh):
    def answer(request):
        return Reply([{"id": int(request.query["page"])}])

    with Api(answer) as api, mesh.declare(api.source({"paging": "page", "pages_max": "200"})):
        assert mesh.column("SELECT id FROM api.items LIMIT 3") == [1, 2, 3]
        assert mesh.column("SELECT id FROM api.items WHERE id > 2 LIMIT 2") == [3, 4]
        assert "`pages_max`" in mesh.error("SELECT count(*) FROM api.items")


def test_a_failed_page_fails_the_statement(mesh):
    options = {"rows": "$.data", "page_bytes_max": "5000"}
    with Api(list_items) as api, Api(list_items) as other, mesh.declare(api.source(options)):
        for reply, words in [
            (Reply({"secret": 4242}, 404), "404"),
            (Reply({}, 503), "after 6 attempts"),
            (Reply({"error": 4242}), "reports an error"),
            (Reply({"ok": False, "data": []}), "reports an error"),
            (Reply({"other": 4242}), "`rows`"),
            (Reply(b'{"data": [{"id": 4242}'), "not JSON"),
            (Reply({"data": [4242]}), "JSON object"),
            (Reply({"data": [{"id": 4242.5}]}), "items.id=text"),
            (Reply({"data": ITEMS * 20}), "`page_bytes_max`"),
            (Reply(gzip.compress(b" " * 5001), headers={"Content-Encoding": "gzip"}), "`page_bytes_max`"),
            (Reply(gzip.compress(b'{"data": []}')[:-4], headers={"Content-Encoding": "gzip"}), "not valid gzip"),
            (Reply({"data": []}, headers={"Link": "<?offset=5>; rel=next"}), "earlier page"),
            (Reply({"data": []}, headers={"Link": f"<{other.endpoint}>; rel=next"}), "another scheme, host or port"),
            (Reply({}, 302, {"Location": other.endpoint}), "another scheme, host or port"),
            (Reply({}, 429, {"Retry-After": "900"}), "takes no requests"),
        ]:
            api.answer = lambda request, bad=reply: bad if request.query.get("offset") == "10" else list_items(request)
            error = mesh.error(SCAN)
            assert words in error and "of `items`" in error and "4242" not in error
        assert other.requests == []


def test_a_server_that_ignores_the_offset_doubles_no_rows(mesh):
    with Api(list_items) as api, mesh.declare(api.source(BY_OFFSET | {"page_parameter": "skip"})):
        assert "ignores `page_parameter`" in mesh.error(SCAN)


def test_retry_after_is_kept_and_only_that_page_is_repeated(mesh):
    faults = [Reply({}, 429, {"Retry-After": "1"}), Reply(b"{", headers={"Content-Length": "99"})]
    with Api(list_items) as api, mesh.declare(api.source(BY_OFFSET)):
        api.answer = lambda request: faults.pop() if faults and request.query["offset"] == "5" else list_items(request)
        api.requests.clear()
        assert mesh.rows(SCAN) == ALL
        assert [int(request.query["offset"]) for request in api.requests] == [0, 5, 5, 5, 10, 15, 20, 23]
        assert api.requests[3].at - api.requests[2].at >= 1


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]", "2130706433"])
def test_a_node_calls_only_the_addresses_that_it_allows(mesh, host):
    with Api(list_items) as api, mesh.declare(api.source({"endpoint": f"https://{host}:{api.server_port}"}, "disk")):
        assert "`egress.allow`" in mesh.column("SELECT error FROM system.sources WHERE name = 'api'")[0]


def test_credentials_are_sent_as_declared_and_can_be_rotated(mesh, tmp_path):
    key = tmp_path / "key"
    for options, read in [
        ({"token": f"file:{key}"}, lambda request: request.headers["authorization"] == "Bearer new"),
        ({"token": f"file:{key}", "token_header": "X-Key"}, lambda request: request.headers["x-key"] == "new"),
        ({"token": f"file:{key}", "token_parameter": "key"}, lambda request: request.query["key"] == "new"),
        (
            {"user": "a", "password": f"file:{key}"},
            lambda request: request.headers["authorization"] == "Basic YTpuZXc=",
        ),
    ]:
        key.write_text("old\n")
        with Api(list_items) as api, mesh.declare(api.source(BY_OFFSET | options)):
            key.write_text("new\n")
            assert mesh.rows(SCAN) == ALL and read(api.requests[-1])
    with pytest.raises(Refusal, match="credentials go into `token`"):
        mesh.apply("api.yaml", api.source({"headers": "Authorization: Bearer x"}).to_yaml())


def test_one_table_does_not_take_the_others_with_it(mesh):
    replies = {"/v1/items": Reply(ITEMS), "/v1/gone": Reply({}, 403), "/v1/none": Reply([])}
    options = {"gone.path": "gone", "none.path": "none", "typed.path": "none", "types": "typed.n=bigint"}
    with Api(lambda request: replies[request.path]) as api, mesh.declare(api.source(options)):
        assert mesh.rows(SCAN) == ALL and mesh.rows("SELECT n FROM api.typed") == []
        assert "403" in mesh.error("SELECT * FROM api.gone") and "`types`" in mesh.error("SELECT * FROM api.none")
        replies["/v1/none"] = Reply([{"n": 1}])
        assert mesh.rows("SELECT * FROM api.none") == [(1,)]


def test_a_killed_edge_loses_and_doubles_no_row(mesh):
    reached, killed = threading.Event(), threading.Event()

    def answer(request):
        if request.query["offset"] == "10":
            reached.set()
            killed.wait(PATIENCE_SECONDS)
        return list_items(request)

    with Api(answer) as api, mesh.declare(api.source(BY_OFFSET)), ThreadPoolExecutor() as pool:
        rows = pool.submit(mesh.rows, SCAN)
        assert reached.wait(PATIENCE_SECONDS)
        mesh.restart("edge")
        killed.set()
        assert rows.result() == ALL


@pytest.mark.long
def test_ten_times_the_pages_take_no_more_memory(mesh):
    def answer(request):
        page = int(request.query["page"])
        return Reply([{"n": page, "text": "x" * 20_000}] * (25 if page <= int(request.query.get("to", 1)) else 0))

    mesh.restart("edge")
    with Api(answer) as api, mesh.declare(api.source({"paging": "page", "filters": "n<=to"})):
        peaks = []
        for pages in (30, 300):
            assert mesh.rows(f"SELECT sum(length(text)) FROM api.items WHERE n <= {pages}") == [(pages * 500_000,)]
            peaks.append(mesh.nodes["edge"].measure_peak_bytes())
        print(f"peaks of 15 and 150 MB: {peaks}")
        assert peaks[1] - peaks[0] < 50e6


def test_the_example_of_the_manual(mesh, tmp_path):
    row = b'{"id":1,"status":"open","updated":"2026-03-01T10:00:00+02:00","total":9.1,"customer":{"name":"Ada"}}'
    (tmp_path / "token").write_text("key")
    with Api(lambda _: Reply(b'{"data": [%b]}' % row)) as api:
        text = list_examples("rest.md", "yaml")[0].replace("https://api.example.com", api.endpoint)
        mesh.apply("shop.yaml", text.replace("env:SHOP_TOKEN", f"file:{tmp_path}/token") + "labels: {site: cloud}\n")
        mesh.await_sources({"shop"})
        assert mesh.rows(list_examples("rest.md", "sql")[0]) == [("Ada", Decimal("9.10"))]
        assert api.requests[-1].query == {"limit": "100", "status": "open", "since": "2026-01-01T00:00:00Z"}
        assert mesh.column("SELECT updated FROM shop.orders") == [datetime(2026, 3, 1, 8, tzinfo=UTC)]
        mesh.rows("DROP SOURCE shop")
