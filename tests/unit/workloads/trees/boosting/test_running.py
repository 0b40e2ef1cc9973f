"""Kernels load without Numba's compiler, and threads share their work."""

import subprocess
import sys
import threading

import pytest

from fedjob_workloads._trees.boosting.running import map_in_threads

GROW = """
import hashlib, sys
from tests.unit.workloads.trees.boosting.sites import grow, mixed_table
tables = [mixed_table(2000, classes) for classes in (0, 2, 3)]
margins = b"".join(grow(table, 2).margins(table.x).tobytes() for table in tables)
print(hashlib.sha256(margins).hexdigest(), "numba.np.arraymath" in sys.modules)
"""


def test_results_keep_their_order():
    assert map_in_threads(str, range(1000), 4) == [*map(str, range(1000))]


@pytest.mark.parametrize("caller_fails", [True, False])
def test_an_error_is_raised_after_the_other_threads_have_finished(caller_fails):
    caller = threading.get_ident()
    both = threading.Barrier(2, timeout=30)
    finished = []

    def work(item):
        both.wait()
        if (threading.get_ident() == caller) == caller_fails:
            raise IndexError("of the work")
        finished.append(item)

    with pytest.raises(IndexError, match="of the work"):
        map_in_threads(work, range(2), 2)
    assert len(finished) == 1


@pytest.mark.slow
def test_all_cached_kernels_run_without_the_compiler(pytestconfig):
    command = [sys.executable, "-c", GROW]
    first, second = (subprocess.check_output(command, cwd=pytestconfig.rootpath, text=True).split() for _ in range(2))
    assert second == [first[0], "False"]
