"""Load the *kernels* of boosted trees, their loops that Numba compiles, and run them on several threads.

Sites and aggregator call `compiled` only when they need a kernel, so that other work does not wait for Numba. Kernels
release the GIL, so plain threads run them in parallel, each on its own rows.
"""

import os
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from importlib import import_module
from itertools import pairwise
from typing import Any, Final, TypeVar

from fedjob_protocol._runtime.process import NUMBA_CACHE_VARIABLE
from fedjob_protocol._runtime.user import compiled_code_folder

Item = TypeVar("Item")
Result = TypeVar("Result")

ROWS_PER_THREAD: Final = 30_000
"""The fewest rows that pay for starting a thread."""


@cache
def compiled() -> Any:
    """Return the module `kernels`. The first call imports Numba, which takes half a second."""
    if NUMBA_CACHE_VARIABLE not in os.environ:  # the installation may be read-only
        os.environ[NUMBA_CACHE_VARIABLE] = str(compiled_code_folder(os.environ))
    return import_module("fedjob_workloads._trees.boosting.kernels")


def useful_threads(threads: int, rows: int) -> int:
    """Return the threads to use for a pass over some rows."""
    return max(1, min(threads, rows // ROWS_PER_THREAD))


def even_slices(rows: int, parts: int) -> list[slice]:
    """Divide rows evenly."""
    borders = [rows * part // parts for part in range(parts + 1)]
    return [slice(begin, end) for begin, end in pairwise(borders)]


def map_in_threads(work: Callable[[Item], Result], items: Iterable[Item], threads: int) -> list[Result]:
    """Return the results in order. Unlike Numba's, the threads end with the call, so the process can still fork."""
    if threads == 1:
        return [work(item) for item in items]
    with ThreadPoolExecutor(threads, thread_name_prefix="trees") as pool:
        return list(pool.map(work, items))
