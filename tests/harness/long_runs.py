"""A plugin of pytest that leaves slow tests, and most cases of slow tests, to the option `--long`."""

from collections import defaultdict

import pytest

SKIP = pytest.mark.skip("it runs with --long")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the slow tests, and all cases of each")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "long: the test runs only with --long")
    config.addinivalue_line("markers", "sampled(count): without --long, only so many evenly spaced cases run")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("long"):
        return
    cases_by_test: dict[tuple[str, int], list[pytest.Item]] = defaultdict(list)
    for item in items:
        if item.get_closest_marker("long"):
            item.add_marker(SKIP)
        elif sampled := item.get_closest_marker("sampled"):
            test = item.nodeid.partition("[")[0]
            cases_by_test[test, sampled.args[0]].append(item)
    for (_, count), cases in cases_by_test.items():
        kept = {len(cases) * number // count for number in range(count)}
        for position, case in enumerate(cases):
            if position not in kept:
                case.add_marker(SKIP)
