"""A site with training pods admits, describes and supervises a job without running any of it."""

import json
import logging
import pickle
import sys

import numpy as np
import pytest

from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.records import JobStore
from fedjob_agent._commands.program import main
from fedjob_agent._member import processes as members
from fedjob_agent._policy.member_refusal import refusal_basis
from fedjob_agent._policy.member_wait import MemberWait, read_wait, store_wait
from fedjob_agent._running.jobs import SiteJobs
from fedjob_client._policy.mandate import state_name
from fedjob_client._policy.pod_settings import PODS_VARIABLE
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.aggregator_api import ROUND_KEY
from fedjob_workloads._finetuning.trainers import bases, libraries
from tests.support.bundles import digest_of, pack
from tests.support.waiting import async_wait_until
from tests.unit.agent.approval.hospital import an_analysis, labelled
from tests.unit.client.policy.example_member import BASE, ExampleMember, tuning

IMAGE = f"example.org/team/unet@sha256:{'a' * 64}"


@pytest.fixture
def set_pods(site, tmp_path, monkeypatch):
    def write(**changes):
        settings = {"image": "example.org/client:1", "images": ["example.org/team/"], "maxGpus": 2} | changes
        (tmp_path / "pods.json").write_text(json.dumps(settings))

    monkeypatch.setenv(PODS_VARIABLE, str(tmp_path / "pods.json"))
    site.edit(code="Ask", approval="Policy")
    write()
    return write


pytestmark = pytest.mark.usefixtures("set_pods")


def bringing(source, trainer="brought:Trainer", **changes):
    archive = pack({"brought.py": source.encode()})
    return {"analysis": an_analysis(trainer=trainer, code=digest_of(archive), **changes), "archive": archive}


def typed(site, capsys, *words):
    with pytest.raises(SystemExit) as ended:
        main([*map(str, words), "--state-dir", str(site.path)])
    return "".join(capsys.readouterr()) + str(ended.value.code)


@pytest.mark.parametrize("trainer", ["brought:Trainer", "brought.py"])
@pytest.mark.parametrize("source", ["import only_in_the_image", "a newer Python's syntax"])
def test_the_agents_installation_does_not_judge_code(site, trainer, source):
    assert site.announce(**bringing(source, trainer)) == "AwaitingApproval: a person has to approve its code"
    assert "This site lacks" not in site.show()
    assert site.approve() == "Approved"
    assert site.mandate.pods is not None


def test_reading_and_approving_code_runs_none_of_it(site):
    marker = site.path / "marker"
    site.announce(**bringing(f"open({str(marker)!r}, 'w').close()"))
    text = site.show()
    site.approve()
    assert not marker.exists()
    for part in (
        "without the site's key",
        "the ports of its own node",
        "Code that would run in its pod",
        "can hide them",
    ):
        assert part in text
    for untrue in ("no sandbox", "this computer", "anywhere", "anyone", "policy applies", "but no rows", "a network"):
        assert untrue not in text


def test_the_screen_promises_no_isolation_that_the_site_has_waived(site, set_pods):
    set_pods(waivesIsolation=True)
    site.announce(**bringing(""))
    text = site.show()
    assert "a test finds no way" not in text
    assert "perhaps to anyone" in text.partition("\nWhat it computes\n")[0]
    assert "it can send them anywhere" in text


def test_without_pods_the_screen_says_that_code_runs_beside_the_key(site, monkeypatch):
    monkeypatch.delenv(PODS_VARIABLE)
    site.announce(**bringing("", gpus=1))
    text = site.show()
    for part in ("beside the site's key", "GPUs: 1, or fewer", "no sandbox"):
        assert part in text
    assert "pod" not in text.replace(str(site.path), "")


def test_a_person_reads_that_several_pods_reach_each_other_and_the_audit_log_has_their_number(site, set_pods):
    job = bringing("", "brought.py", torchrun_processes=2, nodes=3, gpus=2, device="Auto")
    assert site.announce(**job).startswith("Refused: nodes: the job asks for 3, and the site allows at most 1")
    set_pods(maxNodes=3, maxGpus=5)
    assert site.answer().startswith("Refused: gpus: the job asks for 2 on each of 3 nodes")
    set_pods(maxNodes=3, maxGpus=6)
    assert site.answer().startswith("AwaitingApproval")

    text = " ".join(site.show().split())
    for part in ("3 pods of its own", "on all ports, without TLS", "2 processes on each of 3 nodes", "so 6 in all"):
        assert part in text
    assert "without TLS" in text.partition("What it computes")[0]
    assert site.approve() == "Approved"
    decision = json.loads((site.path / "audit.jsonl").read_text().splitlines()[-1])
    assert (decision["gpus"], decision["nodes"]) == (2, 3)


def test_code_that_no_pod_can_serve_is_never_unpacked(site):
    answer = site.announce(**bringing("", training={"vectorize": True}))
    assert answer.startswith("Refused: code: at this site, a job with code runs in a training pod")
    site.show()
    assert not [*site.path.rglob("brought.py")]


def test_an_image_is_code_that_cannot_be_read(site):
    site.announce(an_analysis(image=IMAGE, gpus=2, device="Auto"))
    text = site.show()
    for part in (IMAGE, "cannot be read like code", "GPUs: 2\n", "the job's own image", "one word for what it waits"):
        assert part in text
    for promise in ("brings no code", "policy applies", "but no rows"):
        assert promise not in text
    site.edit(code="Never")
    assert site.answer().startswith("Refused: image: an image is code")


def test_the_screen_says_that_a_job_only_holds_its_gpus(site):
    site.announce(an_analysis(image=IMAGE, gpus=2, device="CPU"))
    assert "GPUs: 2, which it holds while it computes on the CPU" in site.show()


def test_an_image_may_contain_the_trainer_but_unlocks_no_built_in_model(site):
    assert site.announce(an_analysis(trainer="unet:Trainer")).startswith("Refused: trainers")
    assert site.announce(an_analysis(image=IMAGE, model={"name": "mlp"})).startswith("Refused: trainers")
    assert site.announce(an_analysis(image=IMAGE, trainer="unet:Trainer")).startswith("AwaitingApproval")


def test_another_image_is_shown_as_a_change(site):
    site.announce(an_analysis(image=IMAGE))
    site.approve()
    other = IMAGE.replace("unet", "vnet")
    assert site.announce(an_analysis(image=other, gpus=1)).startswith("AwaitingApproval")
    changes = site.show().partition("What differs from the approved analysis")[2]
    assert f'image: "{IMAGE}" -> "{other}"' in changes
    assert "gpus: " in changes


@pytest.mark.parametrize(
    ("changes", "finding"),
    [({"trainer": "only_in_the_image:Trainer"}, "runs only in its training pod"), ({"device": "GPU"}, "sent before")],
)
def test_the_trial_does_not_foretell_a_refusal_by_what_the_agent_lacks(site, changes, finding):
    site.edit(trainers=["builtin:logistic", "only_in_the_image:Trainer"])
    assert site.announce(an_analysis(**changes)) == "Approved"
    text = site.show()
    assert finding in text
    assert "would refuse" not in text


@pytest.mark.parametrize(
    ("group", "answer"),
    [
        ({"image": IMAGE, "trainer": "unet:Trainer"}, "accepted\n  The job was not tried"),
        ({"gpus": 2, "device": "GPU"}, "one word for what it waits"),
        ({"gpus": 3}, "refused: gpus:"),
        ({"image": IMAGE.replace("team", "other")}, "refused: image:"),
    ],
)
def test_check_applies_the_rules_of_pods(site, capsys, group, answer):
    group = {"name": "hospitals", "external": {"federation": "heart"}} | group
    manifest = site.path / "job.yaml"
    spec = {"model": {"name": "logistic"}, "data": labelled(), "clientGroups": [group]}
    manifest.write_text(json.dumps({"spec": spec}))
    assert answer in typed(site, capsys, "check", manifest)


def test_fine_tuning_needs_its_libraries_only_in_the_pod(site, monkeypatch):
    monkeypatch.setattr(libraries, "TRAINING", ("only_in_the_image",))
    (copy := site.path / "copy").mkdir()
    (copy / "model.safetensors").write_bytes(encode({"w": np.zeros(1, np.float32)}))
    (copy / "config.json").write_text("{}")
    site.policy = ExampleMember(site.path, approval="Ask", bases=[{BASE: "copy"}]).site
    job = tuning(settings={"digest": bases.pin(str(copy)).digest})
    assert site.announce(an_analysis(model=job.model, data=job.data, gpus=1, device="GPU")) == "AwaitingApproval"
    text = site.show()
    assert f"The folder {copy} has that digest" in text
    assert "would refuse" not in text


@pytest.mark.costly
def test_the_offer_warns_of_data_that_pods_do_not_mount(site, set_pods, capsys):
    assert "training pods do not mount" in typed(site, capsys, "offer")
    mount = {"name": "data", "mountPath": str(site.path.resolve())}
    set_pods(template={"spec": {"containers": [{"volumeMounts": [mount]}]}})
    assert "training pods" not in typed(site, capsys, "offer")


class Marking:
    def __init__(self, file):
        self.file = file

    def __reduce__(self):
        return open, (str(self.file), "w")


def test_export_and_predict_run_nothing_of_a_job_or_its_pod(site, capsys):
    marker = site.path / "marker"
    job = bringing(f"open({str(marker)!r}, 'w').close()", model={"name": "own", "exclude": ["head"]})
    site.announce(**job)
    site.approve()
    site.announce(job["analysis"], state="Complete")
    (results := site.folder.results_folder(site.notice)).mkdir(parents=True)
    (results / "model.safetensors").write_bytes(encode({"body": np.zeros(2, np.float32)}, {ROUND_KEY: "1"}))
    (state := site.path / state_name(job["analysis"].config) / "client-0").mkdir(parents=True)
    for name in ("trainer-1-0.state.pod", "1.safetensors"):
        (state / name).write_bytes(pickle.dumps(Marking(marker)))
    target = site.path / "own.safetensors"

    assert "personal layers" in typed(site, capsys, "export", "risk", "--file", target)
    assert not target.exists()
    (state / "1.safetensors").write_bytes(encode({"head": np.ones(1, np.float32)}))
    typed(site, capsys, "export", "risk", "--file", target)
    assert set(decode(target.read_bytes())[0]) == {"body", "head"}
    assert "in your own program" in typed(site, capsys, "predict", "risk", site.policy.data["patients"].path)
    assert not marker.exists()


def test_new_settings_of_the_pods_lift_a_members_refusal(site, set_pods):
    site.announce(an_analysis())
    before = refusal_basis(site.mandate, "files")
    set_pods(image="example.org/client:2")
    site.answer()
    assert refusal_basis(site.mandate, "files") != before


def test_only_the_agents_log_has_the_cause_of_invalid_settings(site, set_pods, caplog):
    site.announce(an_analysis())
    set_pods(maxGpus="many")
    review = SiteJobs(site.folder, Desk(site.folder)).review([site.notice], site.policy)
    assert not review.launches
    assert "maxGpus" not in review.decisions[site.notice.uid].message
    assert "maxGpus" in caplog.text


class Agent:
    """The decisions of an agent on one approved, active job."""

    def __init__(self, site):
        site.announce(an_analysis(gpus=1), member_pass="p" * 40)
        self.site, self.folder = site, site.mandate.folder
        self.jobs = SiteJobs(site.folder, Desk(site.folder))

    def review(self, **changes):
        return self.jobs.review([self.site.notice.model_copy(update=changes)], self.site.policy)

    def told(self, **changes):
        return self.review(**changes).decisions[self.site.notice.uid]


def test_only_the_word_of_a_wait_leaves_and_is_logged_once(site, caplog):
    caplog.set_level(logging.INFO)
    agent = Agent(site)
    plain = agent.told()
    for cause in ("Queue", "Gpu") * 3:
        store_wait(agent.folder, MemberWait(cause=cause, detail="node-7 is full"))
        assert agent.told() == plain.model_copy(update={"waits_for": cause})
        assert site.audit()[-1]["task"] == "decision"
        assert JobStore(site.folder).last_decision(site.notice.uid) == plain
        store_wait(agent.folder, None)
        assert agent.told() == plain
    assert [entry["told"].get("waitsFor") for entry in site.audit()] == [None, "Queue", "Gpu"]
    assert "node-7" not in json.dumps(site.audit())
    assert caplog.text.count("node-7 is full") == 2
    assert "waitsFor" not in plain.model_dump_json(by_alias=True)


def test_the_sites_people_see_the_detail_of_a_wait(site):
    store_wait(Agent(site).folder, MemberWait(cause="Gpu", detail="node-7 is full"))
    (entry,), _ = site.review.jobs()
    assert entry["message"] == "its training pod waits for a GPU: node-7 is full"


def test_a_wait_that_cannot_be_audited_does_not_leave(site):
    agent = Agent(site)
    agent.told()
    (site.path / "audit.jsonl").unlink()
    (site.path / "audit.jsonl").mkdir()
    store_wait(agent.folder, MemberWait(cause="Gpu"))
    assert agent.told().waits_for is None


def test_the_wait_of_a_paused_job_or_a_killed_agent_does_not_count(site):
    agent = Agent(site)
    store_wait(agent.folder, MemberWait(cause="Gpu"))
    assert agent.told(state=JobState.PAUSED).waits_for is None
    assert Agent(site).told().waits_for is None


SLOW_MEMBER = """
import pathlib, signal, sys, time

def delete_pod(*_):
    time.sleep(0.3)
    pathlib.Path({folder!r}, "deleted").touch()
    sys.exit()

signal.signal(signal.SIGTERM, delete_pod)
pathlib.Path({folder!r}, "waiting.json").write_text('{{"cause": "Gpu"}}')
time.sleep(60)
"""


@pytest.mark.skipif(sys.platform == "win32", reason="a site with pods runs on Linux")
async def test_a_member_has_time_to_delete_its_pod_and_leaves_no_wait(site, tmp_path, monkeypatch):
    agent = Agent(site)
    (tmp_path / "slow_member.py").write_text(SLOW_MEMBER.format(folder=str(agent.folder)))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(members, "MODULE", "slow_member")
    monkeypatch.setattr(members, "STOP_SECONDS", 0)
    running = members.Members(lambda: None)
    running.keep(agent.review().launches)
    await async_wait_until(lambda: read_wait(agent.folder), "the member's wait")
    await running.close()
    assert (agent.folder / "deleted").exists()
    assert agent.told().waits_for is None


def limited(set_pods, *volumes, **limits):
    set_pods(template={"spec": {"containers": [{"resources": {"limits": limits}}], "volumes": [*volumes]}})


def test_the_steward_sees_and_approves_the_needs_of_a_job(site, set_pods):
    limited(set_pods, cpu=4, memory="16Gi")
    answer = site.announce(an_analysis(image=IMAGE, resources={"cpu": "4000m", "memory": "16Gi"}))
    assert answer.startswith("AwaitingApproval")
    assert "Resources: cpu 4000m, memory 16Gi\n" in site.show()


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        (
            {"resources": {"memory": "17Gi"}},
            "resources: the job asks for memory 17Gi, and the site allows at most 16Gi",
        ),
        ({"resources": {"ephemeralStorage": "9Gi"}}, "ephemeral-storage 9Gi, and the site allows at most 8Gi"),
        ({"gpus": 2}, "gpus: the job asks for 2, and the site allows at most 1"),
    ],
)
def test_a_job_above_the_limits_of_a_site_is_refused(site, set_pods, fields, words):
    small = {"name": "tmp", "emptyDir": {"sizeLimit": "8Gi"}}
    limited(set_pods, small, memory="16Gi", **{"nvidia.com/mig-1g.5gb": 1})
    answer = site.announce(an_analysis(image=IMAGE, **fields))
    assert answer.startswith("Refused")
    assert words in answer
