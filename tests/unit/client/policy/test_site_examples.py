"""A site decides how its pictures and texts are read, and a job cannot single out any of them."""

import pytest

from fedjob_agent._member.auditor import _accepted_subject
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import NO_SITE, SiteData
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_protocol._tables.summary import Question
from tests.unit.client.policy.example_member import (
    LOADS,
    MARKER,
    NOTES,
    OPENS,
    SCANS,
    ExampleMember,
    tuning,
    write_notes,
    write_pictures,
)
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL
from tests.unit.client.policy.test_site import wanted

pytestmark = pytest.mark.usefixtures("without_torch")


def told(member, job):
    return member.join(job).trainer.summary(Question())


def test_a_job_learns_the_classes_but_no_file_and_no_other_column(tmp_path):
    member = ExampleMember(tmp_path)
    (tmp_path / "scans" / "red" / f"{MARKER}.png").write_text("no picture")
    scans, notes = told(member, tuning()), told(member, tuning("notes"))
    assert ([level.name for level in scans.label.levels], scans.unreadable) == (["green", "red"], 1)
    assert ([level.name for level in notes.label.levels], notes.columns) == (["high", "low"], ())
    for word in (MARKER, "diary", "hiv", tmp_path.name):
        assert word not in scans.model_dump_json() + notes.model_dump_json()


@pytest.mark.costly
@pytest.mark.parametrize(
    ("data", "parameters"),
    [
        ("scans", {"groupPattern": "(red1)"}),
        ("scans", {"group_pattern": "(red1)"}),
        ("scans", {"maxPixels": 255}),
        ("scans", {"heldOut": 0.21}),
        ("scans", {"file": "diary"}),
        ("scans", {"label": "diary"}),
        ("notes", {"maxCharacters": 13}),
        ("notes", {"group": "hiv"}),
        ("notes", {"prompt": "diary", "answer": "hiv"}),
        ("notes", {"ignore": ["note"]}),
        ("notes", {"recode": {"note": {"from": "diary"}}}),
        ("notes", {"footer": 1}),
        ("notes", {"future": 1}),
    ],
)
def test_only_the_site_says_how_examples_are_read(tmp_path, data, parameters):
    answer = ExampleMember(tmp_path).answer(tuning(data, parameters))
    assert answer.startswith("data: only the site may set ")


@pytest.mark.parametrize("role", ["text", "label"])
def test_a_withheld_column_is_refused_like_an_absent_one(tmp_path, role):
    member = ExampleMember(tmp_path)
    (answer,) = {member.answer(tuning("notes", {role: name})) for name in ("diary", "hiv", "absent")}
    assert answer.startswith(f"data: {role} of notes is set by the site")
    assert member.answer(tuning("notes", {role: NOTES[role]})) == ACCEPTED


def test_a_right_guess_at_the_pattern_of_the_files_is_refused_like_a_wrong_one(tmp_path):
    member = ExampleMember(tmp_path, data={"scans": SCANS | {"groupPattern": r"-(\w+)"}})
    assert len({member.answer(tuning("scans", {"groupPattern": guess})) for guess in (r"-(\w+)", "x")}) == 1
    assert member.answer(tuning()) == ACCEPTED


@pytest.mark.parametrize(
    "data",
    [
        {"path": "/"},
        {"parameters": {"testPath": "/"}},
        {"maxTrainSamples": 1},
        {"maxTestSamples": 1},
        {"partition": {"scheme": "IID", "index": 0, "count": 20}},
    ],
)
def test_a_job_can_neither_name_files_nor_choose_a_part(tmp_path, data):
    job = wanted(model=tuning().model, data={"name": "scans", **data})
    assert "job cannot" in ExampleMember(tmp_path).answer(job)


def test_a_job_cannot_hold_out_no_examples(tmp_path):
    job = tuning("scans", {"heldOut": 0})
    assert ExampleMember(tmp_path).answer(job).startswith("data: only the site may set heldOut")


def test_the_classes_of_a_job_cannot_find_a_rare_one(tmp_path):
    member = ExampleMember(tmp_path)
    write_pictures(tmp_path / "scans", {"blue": 1})
    guesses = ({}, *({"classes": ["red", "green", guess]} for guess in ("blue", "brown")))
    (answer,) = {member.answer(tuning("scans", each)) for each in guesses}
    assert answer.startswith(SMALL)
    assert ExampleMember(tmp_path, statistics={"allowSmallGroups": True}).answer(tuning()) == ACCEPTED


def test_a_job_may_add_the_classes_of_other_sites_to_those_of_the_policy(tmp_path):
    member = ExampleMember(tmp_path, data={"scans": SCANS | {"classes": ["red", "green"]}})
    assert told(member, tuning()).design.classes is None
    assert told(member, tuning("scans", {"classes": ["blue", "Green", "red"]})).design.classes == (
        "blue",
        "green",
        "red",
    )
    assert member.answer(tuning("scans", {"classes": ["blue", "red"]})).startswith("data: classes lacks one")


def test_a_class_beyond_those_of_the_policy_is_neither_told_nor_found(tmp_path):
    member = ExampleMember(tmp_path, data={"scans": SCANS | {"classes": ["red", "green"]}})
    write_pictures(tmp_path / "scans", {"blue": 15})
    guesses = ({}, *({"classes": ["red", "green", guess]} for guess in ("blue", "brown")))
    (answer,) = {member.answer(tuning("scans", each)) for each in guesses}
    assert "the site's policy does not list" in answer


def test_the_limits_of_the_survey_apply(tmp_path):
    assert ExampleMember(tmp_path, statistics=None).answer(tuning()).startswith("statistics: ")
    assert ExampleMember(tmp_path, statistics={"minRows": 25}).answer(tuning()).startswith("statistics.minRows")


def test_a_model_gets_only_the_kind_of_data_that_is_offered_for_it(tmp_path):
    plain = {key: value for key, value in NOTES.items() if key != "label"}
    member = ExampleMember(tmp_path, data={"scans": SCANS, "notes": NOTES, "plain": plain})
    assert "needs notes as images" in member.answer(tuning("notes", model="image-classifier"))
    assert "only to predict its label" in member.answer(tuning("notes", model="language-model"))
    assert "without a label" in member.answer(tuning("plain"))
    assert member.answer(tuning("plain", model="language-model")) == ACCEPTED
    job = wanted(data={"name": "scans"})
    assert "mlp cannot read scans" in ExampleMember(tmp_path, trainers=["builtin:mlp"]).answer(job)


@pytest.mark.parametrize("data", ["scans", "notes"])
def test_a_strict_site_refuses_nearly_the_examples_of_an_earlier_job(tmp_path, data):
    member = ExampleMember(tmp_path, remembers=True)
    assert member.answer(tuning(data)) == member.answer(tuning(data)) == ACCEPTED
    write_pictures(tmp_path / "scans", {"red": 16})
    write_notes(tmp_path / "notes.jsonl", 61)
    assert member.answer(tuning(data)).startswith("statistics.allowSimilarRows")
    write_pictures(tmp_path / "scans", {"red": 40, "green": 30})
    write_notes(tmp_path / "notes.jsonl", 150)
    assert member.answer(tuning(data)) == ACCEPTED


def test_the_audit_log_names_the_columns_of_texts(tmp_path):
    job = tuning("notes")
    subject = _accepted_subject(job, ExampleMember(tmp_path).join(job))
    assert (subject["columns"], subject["outcome"]) == (["note"], "urgent")


@pytest.mark.parametrize("entry", [{"maxPixel": 1}, {"offer": ["label"]}])
def test_a_mistake_in_an_entry_is_an_error_of_the_policy(tmp_path, entry):
    with pytest.raises(SettingsError, match=r"data\.scans: "):
        ExampleMember(tmp_path, data={"scans": SCANS | entry})


def test_a_trainer_of_the_site_keeps_any_parameters_under_these_names(tmp_path):
    own = {"size": [3], "classes": {"a": 1}, "ignore": 7, "label": [["x"]]}
    policy = {"statistics": None, "bases": None, "trainers": [OPENS]}
    member = ExampleMember(tmp_path, data={"images": {"path": "scans"} | own}, **policy)
    job = tuning("images", {"maxPixels": "many"}, trainer=OPENS, settings={"base": "/anything"})
    loaded = member.join(job)
    assert loaded.trainer.data.parameters == own | {"maxPixels": "many"}
    assert (loaded.trainer.data.path, loaded.config.model) == (str(tmp_path / "scans"), job.model)


def test_these_names_keep_their_meaning_without_a_policy(tmp_path):
    site = NO_SITE.model_copy(update={"trainers": (OPENS,), "data": {"texts": SiteData(path=str(tmp_path / "a.dat"))}})
    job = wanted(trainer=OPENS, data={"name": "images", "parameters": {"size": 3}})
    assert permitted(site, job).data == job.data
    assert permitted(site, wanted(data={"name": "texts"})).data.name == "csv"


def test_a_trainer_of_the_site_gets_the_data_set_only_under_the_same_rules(tmp_path):
    member = ExampleMember(tmp_path, trainers=[LOADS], bases=None)
    assert told(member, tuning(trainer=LOADS)).rows == 24
    answer = member.answer(tuning("scans", {"maxPixels": 255}, trainer=LOADS))
    assert answer.startswith("data: only the site may set maxPixels")
    write_pictures(tmp_path / "scans", {"blue": 1})
    assert member.answer(tuning(trainer=LOADS)).startswith(SMALL)


def test_a_misspelt_ignore_of_texts_is_refused_with_the_nearest_name(tmp_path):
    member = ExampleMember(tmp_path, data={"notes": NOTES | {"ignore": ["dairy", "only_elsewhere"]}})
    with pytest.raises(ColumnError, match="lists 'dairy', which the file lacks; did you mean 'diary'") as raised:
        member.join(tuning("notes"))
    assert "diary" not in raised.value.public
    member = ExampleMember(tmp_path, data={"notes": NOTES | {"ignore": ["diary", "only_elsewhere"]}})
    assert member.answer(tuning("notes")) == ACCEPTED
