"""A model outlives its job: kept claims, and jobs from a backup."""

import json
import os
import re
from functools import partial

import pytest

import fedjob
from fedjob_client._secure.folder import PartyFolder
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.kubectl import command
from tests.support.repository import ROOT, blocks
from tests.support.runs import PROGRAMS, environment, write_manifest
from tests.support.waiting import wait_until

CLAIMS = "persistentvolumeclaims"
JUDGED = {"evaluation": {"modes": ["Evaluator"]}, "objective": {"metric": "loss", "mode": "Min"}}


def as_restored(document):
    metadata = {
        name: value for name, value in document["metadata"].items() if name in {"name", "labels", "annotations"}
    }
    return {"metadata": metadata, **{name: document[name] for name in ("apiVersion", "kind", "spec")}}


def remove(cluster, home, name):
    cluster.delete(home, name)
    wait_until(lambda: not cluster.leftovers(home, ["pods", "services"]), "the end of the job's objects")


def continuing(document, name, claim, **spec):
    aggregator = {**document["spec"].get("aggregator", {}), "storage": {"continueFrom": claim}}
    return {**document, "metadata": {"name": name}, "spec": {**document["spec"], **spec, "aggregator": aggregator}}


@pytest.mark.parametrize("spec", [{}, {"aggregator": {"replicas": 3}}, {"clientPods": "PerRound"}], ids=str)
def test_a_restored_job_continues_with_the_undisturbed_digest(cluster, home, folder, spec):
    common = {"strategy": {"name": "FedAdam"}, "roundPolicy": {"clientsPerRound": 1}, "rounds": 4}
    hold(folder, 3)
    cluster.submit(home, a_steered_job("j", folder, **common, **spec))
    cluster.until_committed(home, "j", 2)
    names = {"services": "j-aggregator", "pods": "j-aggregator-0-0", "federatedjobs": "j"}
    backup = {kind: as_restored(cluster.api.get(kind, home, name)) for kind, name in names.items()}
    claims = cluster.leftovers(home, [CLAIMS])
    remove(cluster, home, "j")
    release(folder, 3)
    for kind, document in backup.items():
        cluster.api.create(kind, home, document)
    status = cluster.until_phase(home, "j", "Complete")
    assert (status["volume"]["round"], cluster.leftovers(home, [CLAIMS])) == (2, claims)
    cluster.submit(home, a_steered_job("calm", folder, **common))
    assert status["model"] == cluster.until_phase(home, "calm", "Complete")["model"]


def test_one_of_two_jobs_gets_a_claim_and_only_after_its_holder(cluster, home):
    first = a_job("first", clients=1)
    cluster.submit(home, first)
    cluster.until_phase(home, "first", "Complete")
    claim = cluster.api.list(CLAIMS, home)[0]["metadata"]["name"]
    cluster.submit(home, continuing(first, "other", claim, seed=8))
    assert "spec.seed" in cluster.until_reason(home, "other", "CannotContinue")["message"]
    for name in "ab":
        cluster.submit(home, continuing(first, name, claim, rounds=3))
        cluster.until_reason(home, name, "VolumeInUse")
    cluster.delete(home, "first")
    (winner,) = wait_until(lambda: [name for name in "ab" if cluster.committed(home, name) == 3], "a winner")
    loser = "ab".replace(winner, "")
    wait_until(lambda: f"belongs to job {winner}" in cluster.status(home, loser)["message"], "the loser's message")
    assert cluster.pods(home, loser) == cluster.pods(home, "other") == []


def a_job_with_state(name, **spec):
    model = {"name": "mlp", "parameters": {"hiddenSizes": [4]}, "exclude": ["?2"]}
    return a_job(name, model=model, data={"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 5}}, **spec)


def state_claims(cluster, home):
    return [claim["metadata"] for claim in cluster.api.list(CLAIMS, home) if "-state-" in claim["metadata"]["name"]]


def test_a_continued_job_has_the_state_of_its_clients_and_is_refused_without_it(cluster, home, tmp_path):
    first = a_job_with_state("first")
    cluster.submit(home, first)
    claim = f"first-{cluster.job(home, 'first')['metadata']['uid'][:8]}-aggregator-0"
    cluster.until_phase(home, "first", "Complete")
    remove(cluster, home, "first")
    kept = state_claims(cluster, home)
    assert [item.get("ownerReferences", []) for item in kept] == [[], []]

    cluster.submit(home, continuing(first, "second", claim, rounds=4))
    digest = cluster.until_phase(home, "second", "Complete")["model"]["digest"]
    assert digest == fedjob.Job.from_dict(first).replace(rounds=4).run(tmp_path / "calm").digest
    assert [item["uid"] for item in state_claims(cluster, home)] == [item["uid"] for item in kept]

    remove(cluster, home, "second")
    cluster.api.delete(CLAIMS, home, kept[1]["name"])
    cluster.submit(home, continuing(first, "third", claim, rounds=6))
    assert kept[1]["name"] in cluster.until_reason(home, "third", "CannotContinue")["message"]


def test_the_claims_of_clients_are_deleted_with_the_model(cluster, home):
    cluster.submit(home, a_job_with_state("j", aggregator={"storage": {"retentionPolicy": {"whenDeleted": "Delete"}}}))
    cluster.until_phase(home, "j", "Complete")
    assert len(state_claims(cluster, home)) == 2
    cluster.delete(home, "j")
    wait_until(lambda: not cluster.leftovers(home, [CLAIMS]), "the end of all claims")


def test_the_kept_claims_of_a_masked_job_have_no_unmasked_update(cluster, home):
    cluster.submit(home, a_job("j", clients=3, privacy={"secureAggregation": {}}, strategy={"weighting": "Uniform"}))
    cluster.until_phase(home, "j", "Complete")
    wait_until(lambda: not any("-client-" in name for name in cluster.leftovers(home, ["pods"])), "no clients")
    parties = [party for item in state_claims(cluster, home) for party in cluster.volume(item).rglob("party-*/")]
    assert len(parties) == 3
    assert [file for party in parties for file in party.glob("update*")] == []


def test_a_masked_job_that_is_deleted_while_it_trains_leaves_only_encrypted_updates(cluster, home):
    masked = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
    cluster.submit(home, a_job("j", clients=3, rounds=1000, **masked))
    cluster.until_committed(home, "j", 1)
    remove(cluster, home, "j")
    files = [file for item in state_claims(cluster, home) for file in cluster.volume(item).rglob("update")]
    assert len(files) == 3
    for file in files:
        header = json.loads(file.read_bytes().partition(b"\n")[0])
        assert PartyFolder(file.parent, file).update(header["context"], header["terms"]) is None
    wait_until(lambda: not cluster.leftovers(home, ["secrets"]), "the end of their keys")


def test_a_claim_without_a_record_is_read_and_continued_on_the_users_word(cluster, home, call, tmp_path):
    first = a_job("j", clients=1, **JUDGED)
    cluster.submit(home, first)
    best = cluster.until_phase(home, "j", "Complete")["best"]
    remove(cluster, home, "j")
    claim = cluster.api.list(CLAIMS, home)[0]["metadata"]["name"]
    cluster.api.patch(CLAIMS, home, claim, {"metadata": {"annotations": None}})
    pulled = call("model", "pull", f"pvc/{claim}", "--checkpoint=best", "--file=m")
    assert best["digest"] in pulled.stdout, pulled.stderr
    assert json.loads((tmp_path / "m.json").read_text())["seed"] is None
    cluster.submit(home, continuing(first, "next", claim))
    assert "fedjob.dev/same-spec=next" in cluster.until_reason(home, "next", "CannotContinue")["message"]
    cluster.api.patch(CLAIMS, home, claim, {"metadata": {"annotations": {"fedjob.dev/same-spec": "next"}}})
    cluster.change(home, "next", rounds=3)
    assert cluster.until_phase(home, "next", "Complete")["volume"]["round"] == 2


def test_the_guide(cluster, home, tmp_path):
    shown = [
        text
        for text in blocks(ROOT / "docs/operate/storage.md", "sh")
        if re.search("backup|rounds digits|continueF", text)
    ]
    save, restore, read, go_on = shown
    document = a_job("digits", rounds=12, **JUDGED)
    write_manifest(tmp_path, document)
    cluster.submit(home, document)
    before = cluster.until_phase(home, "digits", "Complete")
    with cluster.proxy() as proxy:
        proxy.token = cluster.access.token
        config = cluster.access.at(proxy.url).kubeconfig(tmp_path / "config", home)
        path = os.pathsep.join(map(str, (PROGRAMS, cluster.server.assets, os.environ["PATH"])))
        run = partial(
            command, "bash", "-ec", cwd=tmp_path, env=environment(KUBECONFIG=str(config), PATH=path), seconds=300
        )
        run(save)
        remove(cluster, home, "digits")
        run(restore)
        after = cluster.status(home, "digits")
        assert [name for name in ("model", "best", "recentRounds", "divergence") if after[name] != before[name]] == []
        remove(cluster, home, "digits")
        assert before["model"]["digest"] in run(read)
        run(go_on)
    longer, calm = cluster.status(home, "longer"), fedjob.Job.from_dict(document).replace(rounds=30).run(tmp_path / "r")
    assert (longer["volume"]["round"], longer["model"]["digest"]) == (12, calm.status.model.digest)
