"""Runs only the clients of this folder. `postgres` as the target compares PostgreSQL with itself, to test the tests.

Usage, in tests/clients: python -m applications PATH_TO_GREYLAG|postgres [CLIENT ...]
"""

import contextlib
import sys

import javascript
import node

import applications


def main(target: str, *clients: str) -> int:
    javascript.install()
    original, failed = applications.create(), 0
    with contextlib.ExitStack() as stack:
        server = original if target == "postgres" else applications.declare(stack.enter_context(node.started(target)))
        for client in clients or applications.CLIENTS:
            try:
                applications.compare(client, original, server)
                print(f"ok      {client}", flush=True)
            except (AssertionError, TimeoutError) as error:
                failed += 1
                print(f"FAILED  {client}: {error}", flush=True)
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
