"""A draft proposes the column of the patient, and no catalogue has values that identify one."""

import json

import numpy as np
import pytest

from fedjob_agent._offer.workload import offer_part
from fedjob_protocol._tables.summary import Question
from tests.support.visits import names, visits
from tests.unit.agent.offer.test_draft import OFFER, Drafted
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, study, training

AT = np.arange(60)


def entry_of(site):
    return site.site.data["patients"].model_extra


@pytest.mark.costly
@pytest.mark.parametrize("count", [8, 60])
@pytest.mark.parametrize("title", ["Patient Name", "surname", "who"])
@pytest.mark.parametrize("ids", ["patients", "visits", "none"])
def test_no_name_is_drafted(tmp_path, count, title, ids):
    columns = visits(count, 3 + np.arange(count) % 7, **{title: names(count)})
    if ids != "patients":
        del columns["patient_id"]
    if ids == "visits":
        columns["id"] = np.arange(len(columns["age"]))
    site = Drafted(tmp_path, columns)
    assert "Kim" not in site.text + site.offer.model_dump_json()
    assert site.columns["age"] == ("Number", None)
    proposed = title if title == "Patient Name" else None
    assert entry_of(site).get("group") == ("patient_id" if ids == "patients" else proposed)


def test_values_are_counted_by_patient(tmp_path):
    site = Drafted(tmp_path, visits(diet=np.where(AT < 4, "tube", np.where(AT % 3, "normal", "vegan"))))
    assert site.columns["diet"] == ("Category", ("normal", "vegan"))
    assert "the patients in 'patient_id' (group): 60 in 360 rows" in site.consent
    assert site.answer("pulse ~ diet").startswith(SMALL)
    assert site.answer("pulse ~ arm + age") == ACCEPTED


def test_the_owner_can_name_another_column_or_none(tmp_path):
    assert "nhs" not in Drafted(tmp_path, visits(nhs=AT * 17), "data.patients.group=nhs").columns
    site = Drafted(tmp_path, None, "data.patients.group=null")
    assert "group" not in entry_of(site)
    assert entry_of(site)["oneRowPerPatient"] is True


def test_long_lists_and_personal_columns_are_offered_only_on_request(tmp_path):
    at = np.arange(300)
    more = {"town": names(30)[at % 30], "zip": 10115 + at % 7, "born": 19500101 + at % 11, "birth_weight": 3000 + at}
    site = Drafted(tmp_path, visits(300, 1, **more))
    assert site.columns.keys() & more.keys() == {"birth_weight"}
    assert f"--set {OFFER}.town.kind=Category" in site.consent
    assert len(Drafted(tmp_path, None, f"{OFFER}.town.kind=Category").columns["town"][1]) == 30


def test_a_split_is_proposed_unless_it_parts_patients(tmp_path):
    site = Drafted(tmp_path, visits(split=np.where(AT < 45, "train", "test")))
    assert "split" not in site.columns
    assert site.join(training(label="ill")).trainer.site.test.numbers.tolist() == [*range(270, 360)]
    site = Drafted(tmp_path, visits() | {"split": np.resize(["train", "test"], 360)})
    assert "split" not in entry_of(site)
    assert "jobs cannot use it as the split" in site.consent


def test_the_classes_of_texts_are_counted_by_patient(tmp_path):
    topics = np.where(AT < 2, "rare", np.where(AT % 2, "heart", "lung"))
    lines = ({"text": f"letter {at}", "topic": topics[at // 6], "patient_id": f"P{at // 6}"} for at in range(360))
    (tmp_path / "notes.jsonl").write_text("\n".join(map(json.dumps, lines)), encoding="utf-8")
    site = Drafted(tmp_path, None, "data.patients.text=text", "data.patients.label=topic", file="notes.jsonl")
    assert (entry_of(site)["group"], entry_of(site)["classes"]) == ("patient_id", ["heart", "lung"])
    assert "fewer than 5 patients to train on" in site.consent


@pytest.mark.parametrize("file", ["with ids", "without ids", "absent"])
def test_an_earlier_policy_stops_publishing_names(tmp_path, caplog, file):
    columns = visits(who=names(60), diet=np.where(AT == 9, "tube", "normal"))
    if file == "without ids":
        del columns["patient_id"]
    offer = {"who": {"categories": names(60).tolist()}, "diet": {"categories": ["normal", "tube", "vegan"]}, "age": {}}
    member = Member(tmp_path, columns, entry={"offer": offer})
    if file == "absent":
        (tmp_path / "rows.csv").unlink()
    published = offer_part().site_offer(member.site, tmp_path / "state")
    assert "Kim" not in published.model_dump_json()
    assert ("'who' seems to identify patients" in caplog.text) == (file != "absent")
    if file == "with ids":
        assert published.data["patients"].columns[0].categories == ("normal", "vegan")
        assert "data.patients.group names them; set it to 'patient_id'" in caplog.text


def without_ids(columns):
    return {name: cells for name, cells in columns.items() if name != "patient_id"}


@pytest.mark.costly
@pytest.mark.parametrize("title", ["surname", "who"])
def test_names_that_the_catalogue_withholds_reach_no_survey(tmp_path, title):
    columns = without_ids(visits(each=12, **{title: names(60)}))
    entry = {"offer": {title: {"categories": names(60).tolist()}, "pulse": {}}}
    assert Member(tmp_path, columns, entry=entry).answer("pulse ~ .").startswith("offer: ")
    assert Member(tmp_path, columns, entry=entry | {"categorical": [title]}).answer("pulse ~ .") == ACCEPTED
    summary = Member(tmp_path, columns).join(study("pulse ~ .")).trainer.summary(Question())
    assert "Kim" not in summary.model_dump_json()


@pytest.mark.parametrize("declared", [[], ["who"]])
def test_a_long_list_needs_a_group_or_a_declaration(tmp_path, caplog, declared):
    columns = {"who": np.repeat(names(60), 6), "pulse": visits()["pulse"]}
    entry = {"offer": {"who": {"categories": names(60).tolist()}}, "categorical": declared}
    published = offer_part().site_offer(Member(tmp_path, columns, entry=entry).site, tmp_path / "state")
    assert ("Kim" in published.model_dump_json()) == bool(declared)
    assert ("may identify patients" in caplog.text) != bool(declared)


def test_a_requested_list_is_published_without_a_group(tmp_path):
    columns = without_ids(visits(300, 1, town=np.resize(names(30), 300)))
    site = Drafted(tmp_path, columns, f"{OFFER}.town.kind=Category")
    assert len(site.columns["town"][1]) == 30
    assert site.answer("pulse ~ town") == ACCEPTED


@pytest.mark.costly
@pytest.mark.parametrize("title", ["study_id", "id"])
def test_a_vague_identifier_changes_no_kind(tmp_path, title):
    columns = without_ids(visits(240, 1, centre=np.resize(names(12), 240), **{title: np.arange(240) % 12}))
    entry = {"offer": {"centre": {"kind": "Category"}, "pulse": {}}, "oneRowPerPatient": title == "id"}
    assert Member(tmp_path, columns, entry=entry).answer("pulse ~ centre") == ACCEPTED
    assert entry_of(Drafted(tmp_path, None)).get("group") != "study_id"


@pytest.mark.parametrize("group", ["patient_id", "nhs_number"])
def test_long_numbers_that_behave_as_ids_are_not_offered(tmp_path, group):
    columns = visits(nhs_number=4_000_000_000 + 7919 * AT, who=names(60))
    site = Drafted(tmp_path, columns if group == "patient_id" else without_ids(columns))
    assert (entry_of(site)["group"], [*site.columns]) == (group, ["age", "height", "arm", "ill", "pulse"])


def test_the_agent_warns_of_repeated_patients_in_csv(tmp_path, caplog):
    published = offer_part().site_offer(Member(tmp_path, visits(), entry={"name": "csv"}).site, tmp_path / "state")
    assert published.data["patients"].rows is None
    assert "set it to 'patient_id'" in caplog.text
