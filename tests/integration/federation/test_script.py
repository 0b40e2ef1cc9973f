"""A drafted script goes to the sites, and runs under secure aggregation once they have approved its command."""

import pytest

from fedjob._manifest.reading import read_document
from fedjob_protocol._numerics.tensors import decode
from tests.support.federations import at_each, confirm
from tests.support.script_project import ARGS, INIT, POSITION, SCRIPT, a_script_project

pytestmark = pytest.mark.slow
MARKING = """\
from fedjob_client import script
data = script.context().data_path()
assert data.read_text()
data.write_text("overwritten")
data.with_name("ran").write_text(__file__)
"""


def test_a_script_runs_only_after_each_site_has_approved_it(heart):
    heart.join(["north", "south", "east"], "--code", "Ask")
    confirm(heart.agents)
    agents, east = heart.agents.values(), heart.agents["east"]
    (a_script_project(heart.home) / "src/run-walk.py").write_text(MARKING + SCRIPT)
    heart.command(*INIT, "--federation", "heart")
    document = read_document(heart.home / "job.yaml")
    assert "secureAggregation" in document["spec"]["privacy"]

    run = heart.run(document, "--include", "settings")
    run.wait_until(lambda: {*heart.verdicts("run-walk").values()} == {"AwaitingApproval"}, "the sites' answers")
    shown = east.command("show", "run-walk").stdout
    assert all(part in shown for part in (ARGS[0], "- src/stepping.py", "- settings/fast.toml"))
    assert not [*heart.folder.rglob("ran")]
    rows = east.file.read_bytes()
    at_each(agents, "approve", "run-walk")
    heart.complete(run)

    [ran] = east.folder.rglob("ran")
    assert ran.is_relative_to(east.state)
    assert ran.read_text().startswith(str(east.state))
    assert east.file.read_bytes() == rows
    model, _ = decode((east.results("run-walk") / "model.safetensors").read_bytes())
    assert model["w"].tolist() == [POSITION] * 2
    joined = next(line["analysis"] for line in east.audit() if line["task"] == "join")
    assert joined["args"] == ARGS
    assert joined["code"]["trainer"]
