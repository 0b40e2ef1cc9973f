"""The sites of a federation compare the job's model with their own, as far as their policies allow."""

import json

import pytest

pytestmark = pytest.mark.slow


def test_a_site_audits_its_comparison_and_gets_the_report(heart):
    heart.join(["north"], "--without-secure-aggregation", "--set", "report.localBaseline=true")
    north = heart.agents["north"]
    options = "--label", "ill", "--model", "mlp", "--set", "spec.rounds=2", "--local-baseline"
    heart.command("init", "risk.yaml", "--federation", "heart", *options)
    assert "against training alone: no clear difference at north" in heart.command("run", "risk.yaml").stdout

    report = json.loads((north.results("risk") / "report.json").read_bytes())
    (site,) = report["localBaseline"]["sites"]
    assert site["metrics"]["loss"]["difference"] == pytest.approx(0, abs=1e-6)  # it is the only site
    told = [
        line["told"]["baseline"] for line in north.audit() if line["task"] == "evaluate" and "baseline" in line["told"]
    ]
    assert [each["rounds"] for each in told] == [1, 2]
    assert told[-1]["confusion"] == site["confusion"]
    assert not [*heart.home.rglob("alone")]
    assert [*north.state.rglob("alone/model-2.safetensors")]
