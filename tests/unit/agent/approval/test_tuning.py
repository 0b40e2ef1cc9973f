"""The description of a job that fine-tunes a base. Nothing is downloaded for it."""

import pytest

from fedjob_workloads._finetuning.trainers import bases, libraries
from tests.unit.agent.approval.hospital import an_analysis
from tests.unit.client.policy.example_member import BASE, COMMIT, DIGEST, NOTES, SCANS, ExampleMember, tuning

PLAIN = {key: value for key, value in NOTES.items() if key != "label"}


@pytest.fixture
def announce(site, monkeypatch):
    monkeypatch.setattr(libraries, "TRAINING", ())
    monkeypatch.setattr(bases, "_download", lambda *_: pytest.fail("the base is downloaded"))

    def announced(job, listed=BASE, **changes):
        data = {"scans": SCANS, "notes": PLAIN}
        site.policy = ExampleMember(site.path, approval="Ask", data=data, bases=[listed]).site
        return site.announce(an_analysis(model=job.model, data=job.data, **changes))

    return announced


@pytest.mark.parametrize("privacy", [None, {"secureAggregation": {}}])
def test_show_names_the_base_and_what_is_sent(site, announce, privacy):
    job = tuning("scans", {"classes": ["blue", "green", "red"]}, settings={"revision": COMMIT, "digest": DIGEST})
    assert announce(job, privacy=privacy) == "AwaitingApproval"
    text = site.show()
    for part in (f"Base: {BASE}@{COMMIT}", "sort images into classes", "once the job is approved", "'red' in "):
        assert part in text
    assert "The base was not downloaded" in text
    assert "repeat" not in text
    assert site.approve() == "Approved"


def test_show_warns_of_a_language_model(site, announce):
    announce(tuning("notes", model="language-model", settings={"lora": {}}))
    text = site.show()
    for part in ("can repeat its training texts", "Only small adapters (LoRA) are trained", "Columns: note\n"):
        assert part in text


def test_another_base_is_refused_before_anyone_is_asked(site, announce):
    assert announce(tuning(), "lab/other").startswith(f"Refused: bases: '{BASE}' is not allowed")
    assert "It cannot be approved" in site.show()


def test_show_tells_that_the_folder_of_a_base_has_another_digest(site, announce):
    (copy := site.path / "copy").mkdir()
    header = b'{"w": {"dtype": "F32", "shape": [1], "data_offsets": [0, 4]}}'
    (copy / "model.safetensors").write_bytes(len(header).to_bytes(8, "little") + header + bytes(4))
    (copy / "config.json").write_text("{}")
    announce(tuning(settings={"digest": DIGEST}), {BASE: "copy"})
    assert f"but model.parameters.digest is {DIGEST}" in site.show()
    announce(tuning(settings={"digest": bases.pin(str(copy)).digest, "revision": COMMIT}), {BASE: "copy"})
    assert site.show().count(f"Base: {BASE}@{COMMIT}") == 2
    assert f"The folder {copy} has that digest" in site.show()
