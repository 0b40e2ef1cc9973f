"""The code of a workload counts as fedjob's, and never as a user's."""

from pathlib import Path

import pytest

import fedjob_workloads
from fedjob_client._lifecycle.source_code import read_sources
from fedjob_client.errors import explained

WORKLOADS = Path(fedjob_workloads.__file__).parent


def test_the_fingerprint_of_code_leaves_workloads_out():
    assert read_sources(["fedjob_workloads"]).digests == {}


@pytest.mark.parametrize(
    ("folder", "blamed"),
    [(WORKLOADS, "test_our_code.py"), (WORKLOADS.with_name("fedjob_workloads_of_ours"), "algorithm.py")],
)
def test_an_error_names_the_last_line_of_the_user(folder, blamed):
    namespace = {}
    exec(compile("def contribute(): raise KeyError", folder / "algorithm.py", "exec"), namespace)
    with pytest.raises(KeyError) as raised:
        namespace["contribute"]()
    assert explained(raised.value).startswith(f"KeyError ({blamed}, line ")
