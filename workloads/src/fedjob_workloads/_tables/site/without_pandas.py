"""Keep pyarrow from importing pandas in a process that runs only our code.

If pandas is installed, pyarrow imports it to see whether a value is a Series. That takes 0.2 s in each process.
"""

import sys

from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import ClientConfig


class _PandasIsAbsent:
    """An import hook. ``sys.modules["pandas"] = None`` would not do, since Cython takes that for the module."""

    @staticmethod
    def find_spec(name: str, _path: object, _target: object = None, /) -> None:
        if name == "pandas":
            raise ModuleNotFoundError("No module named 'pandas'", name=name)


def hide_pandas(*configs: ClientConfig) -> None:
    """Make pandas look absent for good, if these are all the clients of this process and none can need it."""
    if "pandas" not in sys.modules and all(map(_is_built_in_table_job, configs)):
        sys.meta_path.insert(0, _PandasIsAbsent)


def _is_built_in_table_job(config: ClientConfig) -> bool:
    has_user_code = config.trainer is not None or config.site_algorithm.name not in STRATEGIES
    return config.data.name == TABLE and not has_user_code
