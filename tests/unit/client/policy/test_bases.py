"""A member loads only the bases that its policy lists."""

import pytest

from fedjob_agent._member.auditor import asked_subject
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import NO_SITE
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._policy.workload import MAX_GENERATED_BYTES
from tests.unit.client.policy.example_member import BASE, COMMIT, DIGEST, ExampleMember, tuning

OTHER = "d" * 40


def loaded(folder, bases, **settings):
    return permitted(ExampleMember(folder, bases=bases).site, tuning(settings=settings)).model.parameters


@pytest.mark.parametrize("base", ["lab/other", "LAB/TINY", f"./{BASE}", f"{BASE}/..", "scans", "/", "~", None, [BASE]])
def test_a_job_can_name_neither_another_base_nor_a_folder(tmp_path, base):
    with pytest.raises(RefusedError, match=r"^bases: .* is not allowed here; list it"):
        loaded(tmp_path, [BASE], base=base)


def test_a_job_cannot_name_the_folder_of_a_listed_base(tmp_path):
    with pytest.raises(RefusedError, match=r"^bases: .* is not allowed"):
        loaded(tmp_path, [{BASE: "scans"}], base=str(tmp_path / "scans"), digest=DIGEST)


def test_without_a_list_no_base_is_allowed(tmp_path):
    with pytest.raises(RefusedError, match=r"^bases: "):
        loaded(tmp_path, None)
    with pytest.raises(RefusedError, match=r"^bases: .* start the client with --site"):
        permitted(NO_SITE, tuning())


def test_the_model_has_to_be_listed_too(tmp_path):
    with pytest.raises(RefusedError, match=r"^trainers: 'builtin:image-classifier'"):
        permitted(ExampleMember(tmp_path, trainers=["builtin:text-classifier"]).site, tuning())


@pytest.mark.parametrize("bases", [[BASE], [f"{BASE}@{COMMIT}", BASE]])
def test_a_job_cannot_choose_a_revision_that_the_site_has_not_listed(tmp_path, bases):
    assert loaded(tmp_path, bases, revision=OTHER, digest=DIGEST) == {"base": BASE, "digest": DIGEST}
    with pytest.raises(RefusedError, match="the site loads the newest revision"):
        loaded(tmp_path, bases, revision=OTHER)


def test_a_listed_revision_is_the_only_one(tmp_path):
    pinned = [f"{BASE}@{COMMIT}"]
    assert loaded(tmp_path, pinned) == loaded(tmp_path, pinned, revision=COMMIT) == {"base": BASE, "revision": COMMIT}
    with pytest.raises(RefusedError, match=f"^bases: '{BASE}@d"):
        loaded(tmp_path, pinned, revision=OTHER)
    with pytest.raises(SettingsError, match="revision"):
        loaded(tmp_path, [BASE], revision="../../main")


@pytest.mark.parametrize("bases", [{BASE: "copy"}, ["lab/other", {f"{BASE}@{COMMIT}": "copy"}]])
def test_a_folder_replaces_the_download_and_keeps_the_digest(tmp_path, bases):
    (tmp_path / "copy").mkdir()
    pinned = {"revision": COMMIT, "digest": DIGEST}
    assert loaded(tmp_path, bases, **pinned) == {"base": str(tmp_path / "copy"), **pinned}
    with pytest.raises(RefusedError, match=r"set model\.parameters\.digest") as refusal:
        loaded(tmp_path, bases)
    assert str(tmp_path) not in str(refusal.value)


@pytest.mark.parametrize(
    ("bases", "problem"),
    [
        (BASE, "expected a list"),
        (["./models/tiny"], "is no name"),
        ([7], "is no name"),
        ([f"{BASE}@main"], "is no commit"),
        ([BASE, {BASE: "scans"}], "given twice"),
        ([{BASE: "absent"}], "there is no folder"),
        ([{BASE: ["scans"]}], "write its path"),
        ([{BASE: None}], "write its path"),
    ],
)
def test_a_wrong_list_is_an_error_of_the_policy(tmp_path, bases, problem):
    with pytest.raises(SettingsError, match=problem):
        ExampleMember(tmp_path, bases=bases)


def test_only_the_policy_limits_the_size_of_a_listed_base(tmp_path):
    assert permitted(ExampleMember(tmp_path).site, tuning()).max_model_bytes == 1 << 30 > MAX_GENERATED_BYTES
    assert permitted(ExampleMember(tmp_path, limits={"maxModelBytes": "1M"}).site, tuning()).max_model_bytes == 10**6


@pytest.mark.parametrize(
    ("data", "settings", "limit"),
    [
        ("scans", {"imageSize": 513}, "imageSize"),
        ("scans", {"image_size": 513}, "imageSize"),
        ("notes", {"maxLength": 2049}, "maxLength"),
        ("notes", {"lora": {"rank": 129}}, "loraRank"),
    ],
)
def test_the_site_bounds_the_settings_that_need_memory(tmp_path, data, settings, limit):
    job = tuning(data, settings=settings)
    with pytest.raises(RefusedError, match=f"^limits.{limit}: "):
        permitted(ExampleMember(tmp_path).site, job)
    assert permitted(ExampleMember(tmp_path, limits={limit: 4096}).site, job).model == job.model


def test_the_audit_log_names_the_base():
    assert asked_subject(tuning(settings={"revision": COMMIT}))["base"] == f"{BASE}@{COMMIT}"
    assert asked_subject(tuning(trainer="own:Trainer"))["base"] is None
