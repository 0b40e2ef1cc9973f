"""The sites of a federation compare a subset's column under masks, with consent and audit."""

import json

import pytest

from fedjob_agent._state.audit import ROW_COUNT, Entry, inferred_outputs
from tests.support.federations import Consortium, confirm

pytestmark = pytest.mark.slow


def test_a_unit_in_the_subset_is_refused(tmp_path):
    with Consortium(tmp_path) as heart:
        heart.join(["north", "south"])
        heart.join(["west"], "--set", "data.patients.offer.weight.factor=2.2")
        confirm(heart.agents)
        heart.command("init", "--federation", "heart", "--formula", "ill ~ age", "--subset", "weight > 75")
        refused = heart.command("run", "job.yaml", "--dir", "refused", check=False)
        said = " ".join((refused.stdout + refused.stderr).split())
        assert refused.returncode == 1
        assert "at least one site: column 'weight' has a median" in said
        assert "site policy" in said


def test_the_comparison_of_a_subset_reaches_the_sites_records(tmp_path):
    with Consortium(tmp_path) as heart:
        heart.join(["north", "south", "west"], "--set", "data.patients.offer.age.checked=true")
        confirm(heart.agents)
        heart.command("init", "--federation", "heart", "--formula", "ill ~ age", "--subset", "weight > 75")
        heart.command("run", "job.yaml", "--dir", "run")

        audit = heart.agents["west"].audit()
        sums = [line["privacy"]["masked"] for line in audit if line["task"] == "survey" and line["sent_bytes"]]
        assert {"InputSurvey", "InputComparison"} <= {*sums}
        assert "also the excluded ones" in json.dumps([line for line in audit if line["task"] == "join"])

        (joined,) = {tuple(line["analysis"]["sends"]) for line in audit if line["task"] == "join"}
        rounds = {line["round"]: line["outputs"] for line in audit if line["task"] == "analyse" and line["sent_bytes"]}
        assert ["each fit" in str(rounds[number]) for number in (1, 3)] == [False, True]
        surveys = [line for line in audit if line["task"] == "survey" and line["sent_bytes"]]
        compared = {line["privacy"]["masked"] for line in surveys if "excluded ones" in str(line.get("outputs"))}
        assert compared == {"InputSurvey", "InputComparison"}
        outputs = {output for line in audit for output in line.get("outputs", ())}
        assert outputs - set(joined) == {ROW_COUNT}
        assert all(ROW_COUNT in line["outputs"] for line in audit if inferred_outputs(Entry(**line)))
        (uid,) = {line["job_uid"] for line in surveys}
        _, sent = heart.agents["west"].command("show", uid).stdout.split("has left this site so far")
        assert all(output in sent for output in outputs)
