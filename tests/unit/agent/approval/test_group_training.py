"""What a site sees, checks and approves of a job whose groups train differently."""

from fedjob_agent._member.auditor import asked_subject
from fedjob_agent._policy.manifest import decisions, read_plan
from tests.support.runs import manifest, write_manifest
from tests.unit.agent.approval.hospital import SECURE, an_analysis, demand

OF_SITES = {"first": 0, "count": 3, "epochs": 2, "batchSize": 8}


def unequal(steps=40):
    groups = [OF_SITES, {"first": 3, "count": 2, "localSteps": steps, "epochs": 1, "batchSize": 32}]
    return an_analysis(privacy=SECURE, group_training=groups, other_clients=2, training={"epochs": 2, "batchSize": 8})


def test_a_site_that_demands_secure_sums_has_to_allow_unequal_values(site):
    site.edit(require=demand())
    answer = site.announce(unequal())
    assert answer.startswith("Refused")
    assert "allow: [UnequalTraining]" in answer
    site.edit(require=demand("UnequalTraining"))
    assert (site.approve(), site.mandate.rule.allow) == ("Approved", ("UnequalTraining",))


def test_a_person_sees_and_approves_the_values_of_all_groups(site):
    site.announce(unequal())
    screen = " ".join(site.show().split())
    assert "Passes over the rows in each round: 2, in batches of 8" in screen
    assert "Clients in the same totals that train for 40 steps in batches of 32: 2" in screen
    assert "Two totals can then differ only in this site's update" in screen
    assert site.approve() == "Approved"
    assert site.announce(unequal(41)).startswith("AwaitingApproval")


def test_the_audit_log_names_the_values():
    analysis = unequal()
    logged = asked_subject(analysis.config.model_copy(update={"epochs": 2, "training": analysis.training}))["analysis"]
    assert (logged["epochs"], logged["batchSize"], logged["groupTraining"][0]) == (2, 8, OF_SITES)


def test_the_check_of_a_manifest_holds_each_group_to_the_limits(site, tmp_path):
    site.edit(approval="Policy", limits={"epochsPerRound": 2})
    own = {"a": {"epochs": 2, "batchSize": 8}, "b": {"epochs": 3}, "c": None}
    groups = [{"name": name, "training": training} for name, training in own.items()]
    spec = {"model": {"name": "logistic"}, "data": {"name": "patients", "parameters": {"label": "ill"}}}
    file = write_manifest(tmp_path, manifest("j", rounds=2, training={"localSteps": 5}, clientGroups=groups, **spec))
    allowed, *refused = (answer for *_, answer in decisions(site.policy, file))
    assert (allowed.epochs, allowed.local_steps) == (2, None)
    assert [str(error).partition(":")[0] for error in refused] == ["limits.epochsPerRound", "limits.stepsPerRound"]
    training = read_plan(file, "a").training  # from which the check forecasts epsilon
    assert (training.epochs, training.batch_size, training.local_steps) == (2, 8, None)
