"""Run a seeded sample of each test that is marked ``matrix``, unless ``--whole`` or ``-k`` is given.

The sample has every value of every parameter at least once, and at least a twelfth of the cases. The parameters ``nth``
and ``seed`` only count through cases, so their values need not all occur. If some cases are ``slow``, the others
always run. Tests that are marked ``huge`` are left out. A test that loops over seeds or steps uses `sampled`.

The mark ``slow_except(*ids)`` makes all other cases of a test ``slow``.
"""

import hashlib
from collections import defaultdict

import pytest

SHARE = 12
COUNTERS = {"nth", "seed"}


def sample(cases, always=()):
    """Return the names of a sample, given each case's parameters by its name."""
    shuffled = sorted(cases, key=lambda name: hashlib.sha256(name.encode()).digest())
    values = {name: {(key, str(value)) for key, value in cases[name].items() if key not in COUNTERS} for name in cases}
    chosen = set(always)
    missing = set().union(*values.values()).difference(*(values[name] for name in chosen))
    while missing:
        best = max(shuffled, key=lambda name: len(values[name] & missing))
        chosen.add(best)
        missing -= values[best]
    lacking = max(len(cases) // SHARE, 1) - len(chosen)
    return chosen.union([name for name in shuffled if name not in chosen][: max(lacking, 0)])


@pytest.fixture(scope="session")
def sampled(pytestconfig):
    """A function that returns every fourth of a list of cases, or all with ``--whole``."""
    stride = 1 if pytestconfig.getoption("--whole") else 4
    return lambda cases: list(cases)[::stride]


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Apply ``slow_except``. An id that no case has would silently take a test out of CI, so it is an error."""
    collected = yield
    if isinstance(collected, list) and collected and (mark := collected[0].get_closest_marker("slow_except")):
        cases = {item.callspec.id: item for item in collected}
        assert cases.keys() >= set(mark.args), f"slow_except{mark.args}: the cases are {list(cases)}"
        for name, item in cases.items():
            if name not in mark.args:
                item.add_marker(pytest.mark.slow)
    return collected


@pytest.hookimpl(tryfirst=True)  # before -m, so that all suites share one sample
def pytest_collection_modifyitems(config, items):
    if config.getoption("--whole") or config.getoption("-k"):
        return
    matrices = defaultdict(dict)
    for item in items:
        if item.get_closest_marker("matrix"):
            matrices[item.path, item.originalname][item.name] = item
    dropped = {item for item in items if item.get_closest_marker("huge")}
    for matrix in matrices.values():
        quick = [name for name, item in matrix.items() if not item.get_closest_marker("slow")]
        named = [name for name, item in matrix.items() if item.nodeid in config.args]
        always = named + quick if len(quick) < len(matrix) else named
        chosen = sample({name: item.callspec.params for name, item in matrix.items()}, always)
        dropped.update(item for name, item in matrix.items() if name not in chosen)
    config.hook.pytest_deselected(items=[item for item in items if item in dropped])
    items[:] = [item for item in items if item not in dropped]
