"""No job singles out a member's row, and no refusal confirms a guess at a rare value."""

import csv
import json

import numpy as np
import pytest

from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.admission import permitted
from fedjob_client._program.service import load_job
from fedjob_client.errors import ClientError, RefusedError, public_message
from fedjob_client.settings import Settings
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_workloads._tables.checks.rehearsal import rehearse
from tests.unit.client.policy.test_site import wanted

ROWS = range(80)
COLUMNS = {
    "chart": [f"K-{7 * row}" for row in ROWS],
    "patient_id": [5000 + 3 * row for row in ROWS],
    "tag": [f"{900 + row}{'b' * (row % 9 == 0)}" for row in ROWS],
    "seen": [f"2031-04-0{1 + row % 2}" for row in ROWS],
    "visit_date": [20310401 + row % 2 for row in ROWS],
    "remarks": [["came alone", "came by bus"][row % 2] for row in ROWS],
    "pulse": [60.5 + row * 37 % 80 for row in ROWS],
    "stage": [7 if row == 11 else row % 3 for row in ROWS],
    "ward": ["attic" if row == 11 else ["east", "west"][row % 2] for row in ROWS],
    "twin": [int(row == 11) for row in ROWS],
    "lactate": [4.5 if row == 11 else "" for row in ROWS],
    "ill": [row // 3 % 2 for row in ROWS],
}
IDENTIFYING = ("chart", "patient_id", "seen", "visit_date", "remarks")
PULSE = {"name": "pulse", "mean": 80, "scale": 20}
NOISE = {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 9}
PATHS = {
    "plain": {},
    "newton": {"newton": True},
    "masked": {"privacy": {"secureAggregation": {}, "columns": [PULSE]}},
    "private": {"privacy": {"differential": NOISE, "columns": [PULSE]}},
}
SMALL = "statistics.allowSmallGroups: fewer than 5 rows have some value of "
every_path = pytest.mark.parametrize("path", PATHS.values(), ids=PATHS)


class Member:
    """A site whose file has pulse, ill and some further columns."""

    def __init__(self, folder, *columns, entry=None, has_header=True, **policy):
        names, self.file = [*columns, "pulse", "ill"], folder / "rows.csv"
        with self.file.open("w", newline="", encoding="utf-8") as file:
            csv.writer(file).writerows([*[names] * has_header, *zip(*map(COLUMNS.get, names), strict=True)])
        data = {"patients": {"name": "table", "path": "rows.csv", **(entry or {})}}
        trainers = [f"builtin:{name}" for name in ("logistic", "linear", "softmax", "cox")]
        text = json.dumps({"data": data, "trainers": trainers, "statistics": {}, **policy})
        (folder / "site.yaml").write_text(text, encoding="utf-8")
        self.site = read_site(folder / "site.yaml")

    def join(self, parameters, model="logistic", **more):
        job = wanted(model={"name": model}, data={"name": "patients", "parameters": parameters}, device="CPU", **more)
        return load_job(permitted(self.site, job), Settings(site=self.site, server_urls=("http://127.0.0.1",))).trainer

    def answer(self, parameters, model="logistic", **more):
        """Return what the server reads."""
        try:
            self.join(parameters, model, **more)
        except ClientError as error:
            return f"{error.reason}: {public_message(error)}"
        return "accepted"


@pytest.mark.costly
@every_path
@pytest.mark.parametrize("column", [*IDENTIFYING, "tag"])
def test_an_identifying_column_is_no_outcome_whatever_value_is_asked_for(tmp_path, column, path):
    member = Member(tmp_path, column, statistics={"allowSmallGroups": True})
    guesses = ({"positive": [COLUMNS[column][11]]}, {"positive": ["absent"]}, {"classes": [*{*COLUMNS[column]}]})
    (answer,) = {member.answer({"label": column, **guess}, **path) for guess in guesses}
    assert answer.startswith(f"RefusedBySite: data: column {column!r} has ")


@pytest.mark.costly
@pytest.mark.parametrize("column", IDENTIFYING)
def test_no_other_setting_makes_a_job_use_an_identifying_column(tmp_path, column):
    member, label = Member(tmp_path, column), {"label": "ill", "positive": [1]}
    declared = ({"name": column}, {"name": column, "categories": COLUMNS[column][:2]})
    (answer,) = {
        member.answer({"label": column}, "linear"),
        member.answer({"label": 0}),
        member.answer({"time": column, "event": "ill"}, "cox"),
        member.answer({"time": "pulse", "event": column, "positive": COLUMNS[column][:1]}, "cox"),
        *(member.answer({**label, kind: [column]}) for kind in ("categorical", "numeric")),
        *(member.answer(label, privacy={"secureAggregation": {}, "columns": [each]}) for each in declared),
    }
    assert f"column {column!r} has " in answer
    assert member.answer(label) == "accepted"


@pytest.mark.parametrize("column", IDENTIFYING)
def test_csv_has_no_identifying_label_or_feature_even_without_statistics(tmp_path, column):
    member = Member(tmp_path, column, entry={"name": "csv"}, statistics=None)
    (answer,) = {member.answer(asked) for asked in ({}, {"label": column}, {"label": 0, "classes": ["a", "b"]})}
    assert f"column {column!r} has " in answer
    assert member.answer({"features": ["pulse"]}) == "accepted"


def test_a_new_name_does_not_hide_an_identifier(tmp_path):
    member = Member(tmp_path, "patient_id", entry={"header": 1, "numeric": ["pulse"]})
    for names in (["dose", "pulse", "ill"], ["pulse", "dose", "ill"]):
        assert "only the site may set columns" in member.answer({"columns": names})


def test_a_delimiter_does_not_cut_dates_into_numbers(tmp_path):
    member = Member(tmp_path, "seen", entry={"name": "csv"}, has_header=False)
    assert "only the site may set delimiter" in member.answer(
        {"delimiter": "-", "label": 1, "features": ["0"]}, "linear"
    )
    assert member.answer({"features": ["1"]}) == "accepted"


@pytest.mark.parametrize("entry", [{"numeric": ["visit_date"]}, {"name": "csv", "features": ["visit_date"]}])
def test_the_site_can_release_a_column(tmp_path, entry):
    trainer = Member(tmp_path, "visit_date", entry=entry).join({})
    rehearse(trainer)
    assert "visit_date" in trainer.dataset.train.names


def test_a_typing_error_is_not_taken_for_an_identifier(tmp_path):
    member = Member(tmp_path)
    member.file.write_text(member.file.read_text().replace("97.5", "9t.5"))
    with pytest.raises(ClientError, match=r"line 3: '9t\.5' in column pulse is not a number"):
        member.join({"numeric": ["pulse"]})


@pytest.mark.costly
@every_path
@pytest.mark.parametrize(
    ("column", "rare", "absent", "common"),
    [("ward", "attic", "cellar", ["east", "west"]), ("stage", 7, 8, [0, 1, 2]), ("patient_id", 5003, 5004, [5000])],
)
def test_a_rare_label_gets_the_answer_of_an_absent_one(tmp_path, path, column, rare, absent, common):
    member = Member(tmp_path, column, entry={"categorical": [column]})
    (answer,) = {
        member.answer({"label": column, "heldOut": share, **guess}, **path)
        for value in (rare, absent)
        for share in (0, 0.2)
        for guess in (
            {"positive": [value]},
            {"positive": [*common, value]},
            {"classes": [*common, value]},
            {"classes": [*common, value], "positive": common[:1]},
        )
    }
    assert SMALL + column in answer


@every_path
def test_a_rare_label_may_be_part_of_a_large_class(tmp_path, path):
    member = Member(tmp_path, "stage")
    assert {member.answer({"label": "stage", "positive": [2, last]}, **path) for last in (7, 8)} == {"accepted"}


def test_a_common_label_outside_the_classes_is_an_error(tmp_path):
    assert "is not in data.parameters.classes" in Member(tmp_path).answer({"classes": [0, 2]})


@pytest.mark.parametrize("column", ["ward", "twin", "lactate"])
def test_an_input_with_a_small_group_needs_the_exception_without_newton_too(tmp_path, column):
    assert SMALL + column in Member(tmp_path, column).answer({"heldOut": 0})
    assert Member(tmp_path, column, statistics={"allowSmallGroups": True}).answer({"heldOut": 0}) == "accepted"


@pytest.mark.parametrize(("column", "values"), [("chart", ("k-7", "k-8")), ("pulse", ("97.5", "97.6"))])
def test_a_model_cannot_ask_for_a_value_that_the_manifest_could_not(tmp_path, column, values):
    answers = set()
    for value in values:
        trainer = Member(tmp_path, "chart").join({"heldOut": 0})
        features = (Feature(key=column, levels=("other", value)),)
        with pytest.raises(RefusedError, match=column) as raised:
            trainer.prepare(Preparation(design=trainer.site.design, features=features, classes=("0", "1")))
        answers.add(str(raised.value))
    assert len(answers) == 1


@pytest.mark.parametrize("path", ["masked", "private"])
def test_a_model_cannot_add_a_column_to_those_of_the_accepted_job(tmp_path, path):
    trainer = Member(tmp_path, "stage").join({"label": "ill", "classes": [0, 1]}, **PATHS[path])
    accepted = {"design": trainer.site.design, "classes": ("0", "1")}
    trainer.prepare(Preparation(features=(Feature(key="pulse"),), **accepted))
    with pytest.raises(ClientError, match=r"'stage', which privacy\.columns lacks"):
        trainer.prepare(Preparation(features=(Feature(key="pulse"), Feature(key="stage")), **accepted))


def test_csv_follows_the_rule_on_small_groups_of_a_policy(tmp_path):
    member = Member(tmp_path, "ward", entry={"name": "csv"})
    jobs = [{"label": "ward", "classes": ["east", "west", last]} for last in ("attic", "cellar")]
    (answer,) = {member.answer(job, "softmax") for job in jobs}
    assert SMALL + "ward" in answer
    member = Member(tmp_path, "twin", entry={"name": "csv", "testPath": "rows.csv"})
    assert SMALL + "twin" in member.answer({})
    assert SMALL + "twin" in member.answer({"label": "twin"}, "linear")
    assert SMALL + "twin" in Member(tmp_path, "twin", entry={"name": "csv"}, statistics=None).answer({})


@pytest.mark.parametrize("entry", [{}, {"features": ["twin", "pulse"]}])
def test_a_job_does_not_escape_that_rule_by_calling_the_columns_an_image(tmp_path, entry):
    member = Member(tmp_path, "twin", entry={"name": "csv", "testPath": "rows.csv", **entry})
    answer = member.answer({"image": [1, 2, 1]})
    assert "statistics.allowSmallGroups: fewer than 5" in answer
    assert ("twin" in answer) == (not entry)


def test_a_budget_for_records_gives_no_answer_about_small_groups(tmp_path):
    entry = {"label": "twin", "classes": [0, 1], "numeric": ["pulse"]}
    member = Member(tmp_path, "twin", entry=entry, require={"recordPrivacy": {"patients": {"epsilon": 3}}})
    assert member.answer({}, **PATHS["private"]) == "accepted"


@pytest.mark.parametrize("name", ["table", "csv"])
def test_a_guess_at_a_cell_does_not_make_its_row_the_header(tmp_path, name):
    member = Member(tmp_path, entry={"name": name})
    member.file.write_text("".join(f"K-{row},{row * 1.5},{row % 2 if row else 9}\n" for row in ROWS))
    assert member.answer({"label": "K-0"}).replace("k-0", "k-x") == member.answer({"label": "K-x"}) != "accepted"
    if name == "table":
        assert "only the site may set columns" in member.answer({"columns": ["K-0", "a", "b"]}, "linear")
    else:
        assert len({member.answer({"label": cell, "features": ["0"]}, "linear") for cell in ("9", "8")}) == 1


@pytest.mark.parametrize("name", ["table", "csv"])
def test_an_accepted_job_has_the_examples_of_a_client_without_a_policy(tmp_path, name):
    member = Member(tmp_path, "stage", entry={"name": name})
    job = wanted(model={"name": "logistic"}, data={"name": name, "path": str(member.file)}, device="CPU")
    own = load_job(job, Settings()).trainer
    offered = member.join({})
    assert rehearse(offered) == rehearse(own)
    np.testing.assert_array_equal(offered.dataset.train.x, own.dataset.train.x)
