"""Thousands of look-ups at once, and quotas of statements per second. Times are printed, or only bounded from below."""

import asyncio
import json
import resource
import time

import pytest

AGENTS, LOOK_UPS_EACH = 1000, 5
GROWTH_BYTES_MAX = 1 << 30


async def send(node, token, sql):
    """Opens a connection and writes a request. Returns a task with status and body."""
    reader, writer = await asyncio.open_connection("127.0.0.1", node.ports["http"])
    head = f"POST /v1/sql HTTP/1.0\r\nhost: localhost\r\nauthorization: Bearer {token}\r\ncontent-length: {len(sql)}"
    writer.write(f"{head}\r\n\r\n{sql}".encode())

    async def receive():
        try:
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            return int(head.split()[1]), json.loads(body)
        finally:
            writer.close()

    return asyncio.create_task(receive())


@pytest.mark.long
def test_5000_look_ups_of_1000_agents_are_answered_while_another_is_served(mesh):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tokens = [mesh.sign(f"a{n}", kind="agent", organisation="swarm", roles=["shopper"]) for n in range(AGENTS)]
    other = mesh.sign("ada", organisation="shop", roles=["shopper"])
    before = [node.measure_peak_bytes() for node in mesh.racks]

    async def run():
        began, burst = time.monotonic(), []
        for first in range(0, AGENTS * LOOK_UPS_EACH, 250):
            requests = ((mesh.racks[n % 3], tokens[n % AGENTS], n + 1) for n in range(first, first + 250))
            burst += await asyncio.gather(
                *(send(*to, f"SELECT total FROM orders WHERE id = {n}") for *to, n in requests)
            )
        sent = time.monotonic()
        served = await (await send(mesh.racks[0], other, "SELECT name FROM customers WHERE id = 1"))
        waiting, took = sum(not task.done() for task in burst), time.monotonic() - sent
        replies = await asyncio.gather(*burst)
        print(f"sent in {sent - began:.1f} s, answered in {time.monotonic() - began:.1f} s")
        print(f"another principal was served in {took:.2f} s, with {waiting} still waiting")
        return served, replies

    served, replies = asyncio.run(run())
    assert served[1]["rows"] == [{"name": "Ada"}]
    wrong = [reply for n, reply in enumerate(replies, 1) if reply[1].get("rows") != [{"total": n / 4}]]
    assert not wrong, (len(wrong), wrong[:3])
    growth = [node.measure_peak_bytes() - peak for node, peak in zip(mesh.racks, before)]
    print("peak memory has grown by", [size >> 20 for size in growth], "MiB")
    assert max(growth) < GROWTH_BYTES_MAX


def test_a_rate_holds_across_the_mesh(mesh):
    mesh.apply({"kind": "Quota", "organisation": "paced", "period": "second", "statements": 10})
    tokens = [mesh.sign(f"p{n}", kind="agent", organisation="paced") for n in range(4)]

    async def run():
        return await asyncio.gather(*[await send(mesh.racks[n % 3], tokens[n % 4], "SELECT 1") for n in range(50)])

    began = time.monotonic()
    assert {status for status, _ in asyncio.run(run())} == {200}
    # With a limit for each node, less than a second would do.
    assert time.monotonic() - began >= 3.5
    listed = mesh.racks[1].select("SELECT statements_per_second AS n FROM system.quotas WHERE organisation = 'paced'")
    assert listed == [{"n": 10}] and "statements: 10" in mesh.racks[1].run("export").stdout


def test_an_agent_far_beyond_its_rate_is_refused_and_its_neighbour_is_not(mesh):
    mesh.apply({"kind": "Quota", "organisation": "mixed", "agent": "hasty", "period": "second", "statements": 1})
    hasty, calm = (mesh.sign(name, kind="agent", organisation="mixed") for name in ("hasty", "calm"))

    async def run():
        for reply in asyncio.as_completed([await send(mesh.racks[n % 3], hasty, "SELECT 1") for n in range(200)]):
            status, body = await reply
            if status != 200:
                return status, body["error"]["code"], (await (await send(mesh.racks[0], calm, "SELECT 1")))[0]

    assert asyncio.run(run()) == (429, "GL5012", 200)
    mesh.racks[0].run("drop", "quota", "mixed/hasty/second")
    assert mesh.racks[0].select("SELECT 1 AS n", hasty) == [{"n": 1}]
