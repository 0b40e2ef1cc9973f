"""The consent screen, the check and the audit log list the same figures, and a private job's log has none."""

import logging

import pytest

from fedjob_client._checks.member import disclosures
from fedjob_client._checks.rehearsal import rehearse
from fedjob_client._command import LOGGERS_OF_STATISTICS, _silence_statistics
from fedjob_client._federation.approval.description import _sent
from fedjob_client._policy.admission import permitted
from fedjob_client._program.auditor import _accepted_subject
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol._federation.job_scope import JobScope
from tests.unit.client.policy.strict_member import Member, patients, study
from tests.unit.client.policy.test_site import wanted

RECORD_PRIVACY = {"differential": {"unit": "Record", "clipNorm": 1, "noiseMultiplier": 1, "maxEpsilon": 8}}


@pytest.mark.parametrize(
    "job",
    [
        study("ill ~ arm + log(crp)", subset="age >= 40", by="arm", robust=True, siteEstimates=True),
        study("Surv(age, ill) ~ arm"),
    ],
)
def test_a_study_has_one_list_of_what_it_sends(tmp_path, job):
    member = Member(tmp_path, statistics={"allowEventTimes": True})
    audited = _accepted_subject(job, member.join(job))["analysis"]["sends"]
    checked = disclosures(member.site, permitted(member.site, job), state=lambda: tmp_path)
    shown = list(_sent(JobScope.model_construct(config=job), member.site))
    assert checked[checked.index("sent after that:") + 1 :] == [f"  {line}" for line in audited]
    assert shown[3:] == [f"- {line}" for line in audited]


@pytest.mark.parametrize("reader", ["csv", "table"])
def test_record_privacy_silences_the_logs_that_tell_of_the_rows(tmp_path, caplog, reader):
    rows = patients()
    weights = (rows["weight"] * 1000).astype(str)
    if reader == "table":
        weights[:20] = "NA"
    Member(tmp_path, {"weight": weights, "ill": rows["ill"]})
    data = {"name": reader, "path": str(tmp_path / "rows.csv"), "parameters": {"label": "ill"}}
    job = wanted(model={"name": "logistic"}, data=data, device="CPU")
    for name in ("", *LOGGERS_OF_STATISTICS):  # the fixture restores these levels
        caplog.set_level(logging.INFO, name)

    def logged_after(config):
        caplog.clear()
        _silence_statistics(config)
        rehearse(load_job(job, Settings()).trainer)
        return caplog.messages

    assert logged_after(job)
    assert logged_after(wanted(privacy=RECORD_PRIVACY)) == []
