"""A member grows trees only if its policy lists them, and its owner learns what that shows."""

import pytest

from fedjob_agent._checks.member import disclosures
from fedjob_agent._offer.catalogue import stated_offer
from fedjob_agent._offer.consent import described
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ArchitectureError, RefusedError
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.offering.draft import draft_policy
from tests.unit.agent.approval.hospital import SECURE, Hospital, an_analysis
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, training
from tests.unit.client.policy.test_site import wanted

BOOSTING = ClientConfig.naming(StrategySettings(name="Boosting"))
LISTED = ["builtin:trees"]
SINGLE = {"allowSmallGroups": True}


def trees(model="trees", naming=BOOSTING, privacy=None, **parameters):
    data = {"name": "patients", "parameters": {"label": "ill", **parameters}}
    return wanted(model={"name": model}, data=data, device="CPU", privacy=privacy, **naming)


@pytest.mark.parametrize(
    ("policy", "job", "answer"),
    [
        ({"trainers": LISTED, "statistics": SINGLE}, trees(), ACCEPTED),
        ({"trainers": LISTED}, trees(privacy=SECURE, classes=2), ACCEPTED),
        ({"trainers": LISTED}, trees(), f"{SMALL}without secure aggregation"),
        ({}, trees(), "trainers: 'builtin:trees' is not allowed here: histograms"),
        ({"algorithms": ["Boosting"], "statistics": SINGLE}, trees(), "trainers: 'builtin:trees'"),
        ({"trainers": LISTED, "statistics": {"allowQuantiles": False}}, trees(), "statistics.allowQuantiles"),
        ({"trainers": LISTED, "statistics": None}, trees(), "statistics: the job needs"),
        ({"trainers": LISTED, "statistics": {"minCell": 20}}, trees(privacy=SECURE, classes=2), "statistics.minCell"),
        ({"trainers": [*LISTED, "builtin:logistic"]}, trees("logistic"), "algorithms: Boosting runs only with"),
        ({"trainers": LISTED}, trees(naming={}), "algorithms: the model trees runs only with Boosting"),
    ],
)
def test_the_policy_decides(tmp_path, policy, job, answer):
    assert Member(tmp_path, **policy).answer(job).startswith(answer)


def test_a_client_without_a_policy_refuses():
    with pytest.raises(RefusedError, match="builtin:trees"):
        permitted(SitePolicy(), trees())


def test_a_strict_site_keeps_its_rules_on_small_groups_and_similar_rows(tmp_path):
    columns = patients()
    columns["crp"] = columns["crp"].astype(str)
    columns["crp"][:30] = "NA"
    member = Member(tmp_path, columns, remembers=True, trainers=LISTED, statistics=SINGLE)
    assert member.answer(trees(heldOut=0)) == ACCEPTED
    member.write(columns, slice(1, None))
    assert member.answer(trees(heldOut=0)).startswith("statistics.allowSimilarRows")

    columns["ill"][:] = [1, *[0] * 159]
    assert Member(tmp_path, columns, trainers=LISTED).answer(trees(privacy=SECURE, classes=2)).startswith(SMALL)


def test_another_model_cannot_use_the_preparation_of_trees(tmp_path):
    member = Member(tmp_path, trainers=[*LISTED, "builtin:logistic"], statistics=SINGLE)
    _, preparation = survey_here({"site": member.join(trees()).trainer})
    with pytest.raises(ArchitectureError, match="the checkpoint has trees"):
        member.join(training(label="ill")).trainer.prepare(preparation)


def test_a_drafted_policy_lists_trees_only_on_request(tmp_path):
    member = Member(tmp_path, trainers=LISTED)
    options = {"approval": "Ask", "secure": True, "code": False, "settings": ()}
    draft = draft_policy({"patients": tmp_path / "rows.csv"}, "heart", **options)
    assert not any("trees" in line or "Boosting" in line for line in draft.consent)
    assert "Boosting" in stated_offer(member.site, {}).algorithms
    assert any(
        "can show single rows (builtin:trees" in line for line in described(member.site, stated_offer(member.site, {}))
    )


@pytest.mark.parametrize(
    ("privacy", "told"), [(None, "can show single rows of this site"), (SECURE, "but not its site")]
)
def test_check_and_approval_say_what_histograms_show(tmp_path, privacy, told):
    hospital = Hospital(tmp_path, trainers=LISTED, statistics=SINGLE)
    job = trees(privacy=privacy, classes=2)
    analysis = an_analysis(model={"name": "trees"}, data=job.data, strategy="Boosting", privacy=privacy, **BOOSTING)
    assert hospital.announce(analysis) == "AwaitingApproval"
    shown = hospital.show()
    assert 'It grows boosted decision trees to predict the column "ill".' in shown
    summary, _, details = shown.partition("What is refused: nothing")
    assert (summary.count(told), details.count(told)) == (1, 1)
    assert "would refuse" not in shown

    site = Member(tmp_path, trainers=LISTED, statistics=SINGLE).site
    assert told in "\n".join(disclosures(site, permitted(site, job)))
