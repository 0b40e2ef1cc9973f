"""The consent screen, the check and the audit log list the same figures, and a private job's log has none."""

import logging
import sys
from pathlib import Path

import pytest

from fedjob_agent._approval.description import _sent
from fedjob_agent._checks.member import disclosures
from fedjob_agent._member.auditor import Auditor
from fedjob_client._policy.admission import permitted
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._policy.what_leaves import all_outputs
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.checks.rehearsal import rehearse
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.trainer import TRAINER
from tests.unit.client.policy.strict_member import Member, patients, study
from tests.unit.client.policy.test_site import wanted

RECORD_PRIVACY = {"differential": {"unit": "Record", "clipNorm": 1, "noiseMultiplier": 1, "maxEpsilon": 8}}
COLUMNS = [{"name": "age"}, {"name": "crp"}, {"name": "arm", "categories": ["drug", "placebo"]}, {"name": "ill"}]
MASKS = Privacy.model_validate({"secureAggregation": {}, "columns": COLUMNS})
MANUAL = Path(__file__).parents[4] / "docs/consortium"


def label_job(model, algorithm):
    data = {"name": "patients", "parameters": {"label": "ill", "classes": 2}}
    naming = ClientConfig.naming(StrategySettings(name=algorithm))
    return wanted(model={"name": model}, data=data, device="CPU", **naming)


JOBS = {
    "training": (lambda: label_job("mlp", "FedAvg"), "names or their hashes"),
    "label": (lambda: label_job("logistic", "FedAvg"), "the sums behind the metrics"),
    "newton": (lambda: label_job("logistic", "Newton"), "the sums that Newton asks for"),
    "trees": (lambda: label_job("trees", "Boosting"), "for each node of each tree"),
    "study": (
        lambda: study("ill ~ arm + log(crp)", subset="age >= 40", by="arm", robust=True, siteEstimates=True),
        "the effect of arm at this site",
    ),
    "dot": (lambda: study("ill ~ (. - arm - crp):log(crp)"), "of computed terms"),
    "survival": (lambda: study("Surv(age, ill) ~ arm"), "the log-rank test"),
}
"""Each kind of job, and words that its list must have."""


def consent_lines(job, site):
    analysis = JobScope.model_construct(config=job, evaluates=job.model.name != "none")
    return list(_sent(analysis, site))[1:]


@pytest.mark.costly
@pytest.mark.parametrize("privacy", [None, MASKS], ids=["plain", "masked"])
@pytest.mark.parametrize("kind", JOBS)
def test_the_consent_screen_the_check_and_the_audit_log_have_one_list(tmp_path, kind, privacy):
    create_job, expected_words = JOBS[kind]
    if privacy and kind == "training":
        privacy = Privacy.model_validate({"secureAggregation": {}})
    job = create_job().model_copy(update={"privacy": privacy})
    is_table = kind != "training"
    names = ["age", "crp", "arm", "ill"] if is_table else ["age", "crp", "ill"]
    member = Member(
        tmp_path,
        {name: patients()[name] for name in names},
        entry={"name": "table" if is_table else "csv"},
        trainers=[f"builtin:{model}" for model in ("mlp", "logistic", "cox", "trees")],
        statistics={"allowEventTimes": True, "allowSmallGroups": True},
    )
    shown = [line.removeprefix("- ") for line in consent_lines(job, member.site)]
    shown += policy_of(job).risks(job)
    checked = disclosures(member.site, permitted(member.site, job), state=lambda: tmp_path)
    listed = checked[checked.index("what leaves this site:") + 1 :]
    auditor = Auditor(None)
    auditor.begin(job, member.join(job), member.site)

    assert [line.removeprefix("  - ") for line in listed] == shown
    assert auditor.subject()["analysis"]["sends"] == shown
    assert any(expected_words in line for line in shown)
    assert any("only masked" in line for line in shown) == (privacy is not None)


def test_the_consent_screen_lists_the_flags_on_values_of_the_outcome(tmp_path):
    member = Member(tmp_path, patients(), trainers=["builtin:logistic"])

    assert "- which common values of the outcome count as no event" in consent_lines(study("ill ~ arm"), member.site)


def test_the_manual_has_a_row_for_each_output():
    page = (MANUAL.parent / "reference/outputs.md").read_text(encoding="utf-8").replace("](../consortium/", "](")
    for group in all_outputs():
        assert [output.name for output in group.outputs if output.content not in page] == []


@pytest.mark.parametrize("page", ["joining.md", "policy.md"])
def test_the_manual_quotes_the_real_list(tmp_path, page):
    if page == "joining.md":
        job = study("ill ~ age").model_copy(update={"privacy": MASKS})
        member = Member(tmp_path)
    else:
        job = label_job("logistic", "FedAvg")
        report = {"metrics": ["loss", "accuracy"]}
        member = Member(tmp_path, entry={"name": "csv"}, statistics=None, report=report)
    quoted = "\n".join(line.strip() for line in (MANUAL / page).read_text(encoding="utf-8").splitlines())
    assert "\n".join([*consent_lines(job, member.site), "```"]) in quoted


def test_record_privacy_silences_the_logs_that_tell_of_the_rows(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("sys.meta_path", [*sys.meta_path])  # the process would hide pandas for good
    rows = patients()
    weights = (rows["weight"] * 1000).astype(str)
    weights[:20] = "NA"
    Member(tmp_path, {"weight": weights, "ill": rows["ill"]})
    data = {"name": "table", "path": str(tmp_path / "rows.csv"), "parameters": {"label": "ill"}}
    job = wanted(model={"name": "logistic"}, data=data, device="CPU")
    for name in ("", TableTrainer.__module__):  # the fixture restores these levels
        caplog.set_level(logging.INFO, name)

    def logged_after(config):
        caplog.clear()
        TRAINER.begin_process(config)
        rehearse(load_job(job, Settings()).trainer)
        return caplog.messages

    assert logged_after(job)
    assert logged_after(wanted(privacy=RECORD_PRIVACY)) == []
