"""A site does not count the rows of a table as patients if some column repeats like an id."""

import numpy as np
import pytest

from fedjob_client._policy.admission import permitted
from fedjob_client.errors import ColumnError, RefusedError
from tests.unit.agent.offer.test_draft import Drafted
from tests.unit.client.policy.example_member import NOTES, ExampleMember, tuning
from tests.unit.client.policy.strict_member import ACCEPTED, Member, study, training

ROWS = 200
RANDOM = np.random.default_rng(11)
OWNERS = np.arange(ROWS) // 4
SHUFFLED = RANDOM.permutation(OWNERS)
MEASURED = {"pulse": RANDOM.normal(75, 9, ROWS).round(1), "ill": RANDOM.integers(0, 2, ROWS)}
LOGISTIC = ["builtin:logistic"]
IDS = {
    "patient_id": np.minimum(np.arange(ROWS), ROWS - 2),
    "chart": SHUFFLED,
    "ref": np.char.add("R-", SHUFFLED.astype(str)),
    "folder": 7 * OWNERS + 3,
    "insured": 4_100_003 + 977 * SHUFFLED,
}
NO_IDS = {
    "age": np.sort(RANDOM.integers(30, 80, ROWS)),
    "systolic": RANDOM.integers(100, 170, ROWS),
    "platelets": 1000 * RANDOM.integers(150, 220, ROWS),
    "bp": np.char.add(RANDOM.integers(110, 160, ROWS).astype(str), "/80"),
    "main_diagnosis": np.char.add("I", (10 + SHUFFLED).astype(str)),
    "seen": np.datetime64("2031-01-01") + OWNERS,
    "postcode": 100_003 + 977 * SHUFFLED,
    "batch": np.char.add("B", (OWNERS // 5).astype(str)),
}


@pytest.mark.parametrize("name", IDS)
def test_a_repeated_id_is_refused_until_the_policy_settles_it(tmp_path, name):
    columns = MEASURED | {name: IDS[name]}
    offer = {"offer": ["pulse", "ill"]}
    member = Member(tmp_path, columns, entry=offer)
    with pytest.raises(ColumnError, match=f"column '{name}' repeats like an id") as raised:
        member.join(study("ill ~ pulse"))
    assert f"'{name}'" not in raised.value.public
    for statement in ({"group": name}, {"oneRowPerPatient": True}):
        assert Member(tmp_path, columns, entry=offer | statement).answer("ill ~ pulse") == ACCEPTED


@pytest.mark.costly
@pytest.mark.parametrize("name", IDS)
def test_a_draft_names_the_column_that_the_site_would_refuse(tmp_path, name):
    entry = Drafted(tmp_path, MEASURED | {name: IDS[name]}).site.data["patients"]
    assert (entry.model_extra["group"], [*entry.offer]) == (name, ["pulse", "ill"])


def test_measurements_and_classifications_repeat_without_a_refusal(tmp_path):
    assert Member(tmp_path, MEASURED | NO_IDS, entry={"offer": ["pulse", "ill"]}).answer("ill ~ pulse") == ACCEPTED


@pytest.mark.parametrize("other", [{"patient_id": np.arange(ROWS)}, {}])
def test_codes_are_no_ids_beside_a_unique_one_or_if_they_are_offered_as_categories(tmp_path, other):
    offer = {"pulse": {}, "ill": {}} | ({} if other else {"ref": {"kind": "Category"}})
    member = Member(tmp_path, MEASURED | other | {"ref": IDS["ref"]}, entry={"offer": offer})
    assert member.answer("ill ~ pulse") == ACCEPTED


def test_the_id_of_a_visit_does_not_stand_for_the_patient(tmp_path):
    columns = MEASURED | {"visit": np.arange(ROWS), "patient_id": OWNERS}
    assert Member(tmp_path, columns, entry={"group": "visit"}).answer("ill ~ pulse").startswith("group: ")


@pytest.mark.parametrize("reader", ["table", "csv"])
def test_a_training_is_refused_too_and_a_job_cannot_speak_for_the_site(tmp_path, reader):
    columns = MEASURED | {"folder": IDS["folder"]}
    member = Member(tmp_path, columns, entry={"name": reader}, trainers=LOGISTIC)
    assert member.answer(training(label="ill")).startswith("group: ")
    for key in ("oneRowPerPatient", "one_row_per_patient"):
        with pytest.raises(RefusedError, match="only the site may set oneRowPerPatient"):
            permitted(member.site, training(label="ill", **{key: True}))
    stated = Member(tmp_path, columns, entry={"name": reader, "oneRowPerPatient": True}, trainers=LOGISTIC)
    assert stated.answer(training(label="ill")) == ACCEPTED


@pytest.mark.usefixtures("without_torch")
def test_texts_of_one_patient_do_not_count_as_several(tmp_path):
    ExampleMember(tmp_path)
    rows = [f"note number {row} of the ward,{row % 2},{row // 3}" for row in range(90)]
    (tmp_path / "notes.csv").write_text("\n".join(["note,urgent,patient_id", *rows]), encoding="utf-8")
    entry = {"name": NOTES["name"], "path": "notes.csv", "text": "note", "label": "urgent"}
    assert ExampleMember(tmp_path, data={"notes": entry}).answer(tuning("notes")).startswith("group: ")
    grouped = ExampleMember(tmp_path, data={"notes": entry | {"group": "patient_id"}})
    assert grouped.answer(tuning("notes")) == ACCEPTED
