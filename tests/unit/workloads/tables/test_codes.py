"""Codes, names and repeated rows get the same findings with a label and a formula, plain and masked."""

import re
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client.errors import ColumnError
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol._tables.summary import Question, SurveyedSite
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._tables.site.missing_codes import missing_codes
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.statistics import summarise
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.survey.comparison import Comparison
from fedjob_workloads._tables.survey.events import event_problems
from fedjob_workloads._tables.survey.pooling import next_question, pool
from fedjob_workloads._tables.survey.rules import Sample, is_far
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.support.cohorts import write_table
from tests.unit.client.builders import a_config
from tests.unit.workloads.tables.test_statistics import result_of

ROW = np.arange(120)
MASKS = pytest.mark.parametrize("is_masked", [False, True], ids=["plain", "masked"])


def patients(seed, rows=120, **columns):
    draw = np.random.default_rng(seed)
    return {
        "patient_id": np.arange(rows),
        "age": draw.normal(55, 10, rows).round(),
        "smoker": draw.integers(0, 2, rows),
        "ward": draw.choice(["east", "main"], rows),
        "ill": draw.integers(0, 2, rows),
    } | columns


def declared(tables):
    for name in sorted(tables[0].keys() - {"patient_id"}):
        words = sorted({str(cell) for table in tables for cell in table[name] if isinstance(cell, str)})
        yield {"name": name} | ({"categories": words} if words else {})


def surveyed(folder, tables, study=None, *, is_masked=False, model="logistic", limits=OWN_CLIENT, **parameters):
    """Return the findings of a job with a study, or else with the label ``ill``."""
    model, sites = "none" if study else model, []
    if not study:
        parameters = {"label": "ill", "heldOut": 0, "positive": [1] if model == "logistic" else None} | parameters
    privacy = {"secureAggregation": {}, "columns": [*declared(tables)]} if is_masked else None
    for at, table in enumerate(tables):
        data = {"name": "table", "path": str(write_table(folder / f"{at}.csv", table)), "parameters": parameters}
        config = a_config(model={"name": model}, data=data, privacy=privacy)
        own = TableTrainer(config, SimpleNamespace(shared_data=None, is_member=False), None, limits, study)
        methods = {
            "summary": own.summary,
            "summary_sums": own.figures,
            "blinded_columns": own.site.blinded_columns.copy,
        }
        sites.append(SimpleNamespace(**methods, has_noise=False, tell_owner=print))

    def answers(question):
        return [SurveyedSite(client=at, name=f"s{at}", summary=site.summary(question)) for at, site in enumerate(sites)]

    if not is_masked:
        return pool(answers(next_question(answers(Question()))), model)[0]
    survey, preparation = result_of(SurveyStatistic(model=model), Inquiry(question=Question(), is_masked=True), sites)
    if survey.errors:
        return survey
    question = Comparison().question_after(survey, preparation)
    more = result_of(Comparison(), Inquiry(question=question, is_masked=True), sites)
    return SimpleNamespace(**{kind: (*getattr(survey, kind), *getattr(more, kind)) for kind in more.__slots__})


def assert_warns(survey, *patterns):
    assert (survey.errors, len(survey.warnings)) == ((), len(patterns)), survey.warnings
    assert all(map(re.search, patterns, survey.warnings)), survey.warnings


def assert_refuses(survey, *patterns):
    assert len(survey.errors) == len(patterns), survey.errors
    assert all(map(re.search, patterns, survey.errors)), survey.errors


@MASKS
@pytest.mark.parametrize("study", [None, Study(formula="ill ~ age + smoker + ward")], ids=["label", "formula"])
class TestEveryEntrance:
    @pytest.mark.parametrize(
        ("columns", "expected", "declaration"),
        [
            (
                {"age": np.where(ROW < 2, 888, 30 + ROW % 50)},
                "'age' has a number such as.*recode",
                {"recode": {"age": {"valid": [888], "checked": True}}},  # it also makes the site's spread unusual
            ),
            (
                {"smoker": 1 + ROW % 2},
                "'smoker' seems to have the codes 0 and 1 at .*1 and 2 at .*recode",
                {"recode": {"smoker": {"valid": [0, 1, 2]}}},
            ),
            (
                {"smoker": np.where(ROW < 2, 1, 2)},
                "'smoker' seems to have the codes",
                {"recode": {"smoker": {"valid": [0, 1, 2]}}},
            ),
            ({"patient_id": ROW // 3}, "repeats.*group", {"group": "patient_id"}),
        ],
    )
    def test_a_mistake_is_refused_until_declared(self, tmp_path, study, is_masked, columns, expected, declaration):
        tables = [patients(0), patients(1), patients(2, **columns)]
        model = {} if study else {"heldOut": 0.2}
        survey = surveyed(tmp_path, tables, study, is_masked=is_masked, **model)
        assert_refuses(survey, expected)
        assert ("s2" in survey.errors[0], "888" in survey.errors[0]) == (not is_masked, False)
        assert_refuses(surveyed(tmp_path, tables, study, is_masked=is_masked, **model, **declaration))

    def test_another_word_draws_a_warning(self, tmp_path, study, is_masked):
        tables = [patients(0), patients(1), patients(2, ward=np.where(ROW % 2, "east", "central"))]
        assert_warns(surveyed(tmp_path, tables, study, is_masked=is_masked), "'ward' has .*central.*recode")

    def test_small_sites_and_a_column_that_names_the_site_draw_none(self, tmp_path, study, is_masked):
        tables = [patients(at, rows, ward=["abcd"[at] * 3] * rows) for at, rows in enumerate([120, 80, 9, 5])]
        tables[-1] |= {"ill": [0] * 5, "smoker": [1] * 5, "age": [63, 64, 64, 65, 66]}
        assert_warns(surveyed(tmp_path, tables, study, is_masked=is_masked))

    def test_a_misspelt_name_to_ignore_is_refused_with_the_nearest(self, tmp_path, study, is_masked):
        tables = [patients(0), patients(1, extra=ROW)]
        survey = surveyed(tmp_path, tables, study, is_masked=is_masked, ignore=["smokr", "extra"])
        assert_refuses(survey, "no site has; did you mean 'smoker'")

    def test_few_codes_get_a_note_unless_they_are_listed(self, tmp_path, study, is_masked):
        tables = [patients(at, ward=1 + ROW % 3) for at in range(2)]
        for numeric in ([], ["ward"]):
            notes = surveyed(tmp_path, tables, study, is_masked=is_masked, numeric=numeric).notes
            assert any("whole numbers: 'ward';" in note for note in notes) == (not numeric)


@MASKS
@pytest.mark.parametrize(
    ("columns", "settings", "expected"),
    [
        ({"ill": np.where(ROW < 6, 9, ROW % 2)}, {"model": "linear"}, ["'ill' has a number such as 9"]),
        ({"ill": ["Yes", "No", "Not known"] * 40}, {}, ["such as Unknown"]),
        ({"ill": ["case", "control"] * 60}, {"positive": None, "classes": ["case", "control"]}, ["'control' would"]),
    ],
)
def test_a_doubtful_label_is_refused(tmp_path, is_masked, columns, settings, expected):
    tables = [patients(at, **columns) for at in range(2)]
    assert_refuses(surveyed(tmp_path, tables, is_masked=is_masked, **settings), *expected)


@MASKS
@pytest.mark.parametrize(
    ("columns", "settings", "expected"),
    [
        ({"age": np.where(ROW % 5, ROW, np.nan)}, {}, ["the missing values in 'age' are filled"]),
        ({"age": np.where(ROW % 5, ROW, np.nan)}, {"missing": "Drop"}, []),
        ({"age": np.where(ROW % 40, ROW, np.nan)}, {}, []),
    ],
)
def test_many_filled_gaps_draw_a_warning(tmp_path, is_masked, columns, settings, expected):
    tables = [patients(at, **columns) for at in range(2)]
    assert_warns(surveyed(tmp_path, tables, is_masked=is_masked, **settings), *expected)


@MASKS
def test_another_word_for_the_event_is_noticed(tmp_path, is_masked):
    tables = [patients(at, ill=[word, "well"] * 60) for at, word in enumerate(["sick", "sick", "unwell"])]
    survey = surveyed(tmp_path, tables, is_masked=is_masked, positive=["sick"])
    assert_refuses(survey, "few or no rows count as the event")


@pytest.mark.parametrize(
    ("settings", "is_refused"),
    [
        ({"formula": "ill ~ age + cluster(patient_id)"}, False),
        ({"formula": "ill ~ age", "subset": "begin == 0"}, False),
        ({"formula": "Surv(begin, until, last) ~ age"}, False),
        ({"formula": "Surv(begin, until, ill) ~ age"}, True),
        ({"formula": "Surv(until, last) ~ age"}, True),
    ],
)
def test_patients_may_repeat_if_the_model_allows_for_it(tmp_path, settings, is_refused):
    table = patients(0, patient_id=ROW // 3, begin=ROW % 3, until=ROW % 3 + 1, last=1 + (ROW % 6 == 2))
    assert_refuses(surveyed(tmp_path, [table], Study(**settings)), *["'patient_id' repeats"] * is_refused)


@MASKS
def test_a_repeating_column_may_be_declared_to_be_no_patient(tmp_path, is_masked):
    tables = [patients(at, patient_id=ROW // 3) for at in range(3)]
    assert_refuses(surveyed(tmp_path, tables, is_masked=is_masked), "oneRowPerPatient")
    assert_refuses(surveyed(tmp_path, tables, is_masked=is_masked, oneRowPerPatient=True))


@MASKS
@pytest.mark.parametrize(("factor", "is_refused"), [(3, False), (30, True)])
def test_follow_up_may_differ_in_length_but_not_in_unit(tmp_path, is_masked, factor, is_refused):
    tables = [patients(at, months=(ROW + 20) * scale) for at, scale in enumerate([1, 1, factor])]
    survey = surveyed(tmp_path, tables, Study(formula="Surv(months, ill) ~ age"), is_masked=is_masked)
    assert_refuses(survey, *["its unit"] * is_refused)
    assert survey.warnings == ()


def test_findings_quote_neither_a_small_site_nor_a_rare_value(tmp_path):
    tables = [patients(0), patients(1, ward=["jail", *["e", "m"] * 59, "e"]), patients(2, 8, age=600 + 40 * ROW[:8])]
    survey = surveyed(tmp_path, tables, Study(formula="ill ~ age + ward"))
    assert_refuses(survey, r"^s2: \D*its unit\D*$")
    assert ["e, m, rare values at s1" in line for line in survey.warnings] == [True]
    assert re.search(r"^s2: \D*its unit\D*$", surveyed(tmp_path, tables).errors[0])


def test_a_flag_of_few_rows_stays_in_the_log_of_a_member(tmp_path, caplog):
    table = patients(0, age=np.where(ROW < 4, 999, ROW % 50), patient_id=ROW % 116)
    assert_warns(surveyed(tmp_path, [table], limits=Disclosure()))
    assert re.search("'age' has a number.*'patient_id' repeats", caplog.text, re.DOTALL)


def test_a_member_tells_nothing_of_columns_outside_its_offer(tmp_path):
    path = str(write_table(tmp_path / "own.csv", patients(0, patient_id=ROW // 3)))
    terms = {"offered": {"age": {}, "ill": {}}}
    offer = Offer(own=(), chosen=(), columns=(), label_place=None, min_cell=5, **terms)
    data = OfferedData(name="table", path=path, parameters={"label": "ill", "ignore": ["ward", "room"]}, offer=offer)
    summary = summarise(SiteTable(data, "logistic"), Question(), OWN_CLIENT)
    assert (summary.repeated, summary.unmatched) == (None, ("room", "ward"))


@pytest.mark.parametrize("settings", [{"formula": "ill ~ smokr"}, {"by": "smokr"}, {"subset": "smokr == 1"}])
def test_only_the_site_learns_the_name_near_a_misspelt_one(tmp_path, settings):
    with pytest.raises(ColumnError, match="if you mean 'smoker'") as refused:
        surveyed(tmp_path, [patients(0)], Study(**{"formula": "ill ~ age"} | settings))
    assert "smoker" not in refused.value.public


def test_a_name_in_the_wrong_code_page_points_to_the_encoding(tmp_path):
    garbled = "věk".encode("cp1250").decode("cp1252")
    with pytest.raises(ColumnError, match=r"correct data\.parameters\.encoding") as refused:
        surveyed(tmp_path, [patients(0, **{garbled: ROW % 50})], Study(formula="ill ~ věk"))
    assert garbled not in refused.value.public


@pytest.mark.parametrize(
    ("usual", "extremes", "found"),
    [
        (range(18, 90), [999], 1),
        (range(18, 85), [99] * 6, 6),
        (range(18, 90), [-9, -9, -9, 888, 999], 5),
        (range(18, 90), [-99], 1),
        (range(18, 90), [-1] * 8, 8),
        ([1, 2, 3] * 20, [8, 9, 9], 3),
        (range(18, 90), [99], 0),
        (range(80, 99), [99] * 9, 0),
        (range(-8, 30), [-9] * 3, 0),
        ([0, 1] * 20, [-1] * 10, 0),
        ([1, 3] * 20, [9] * 20, 0),
        ([0] * 30 + [1] * 9 + [2, 2, 3], [9], 0),
        ([1.3**power for power in range(25)], [999], 0),
    ],
)
def test_a_code_counts_only_if_it_lies_apart(usual, extremes, found):
    numbers = np.array([*usual, *extremes], dtype=float)
    assert np.isin(numbers, missing_codes(numbers)).sum() == found


def test_samples_of_one_population_rarely_stand_out():
    draw, alarms = np.random.default_rng(0), 0
    for rows in [5, 8, 15, 40, 150] * 100:
        for values in (draw.normal(70, 12, 400), draw.lognormal(2, 1, 400), draw.exponential(2, 400)):
            parts = np.split(values.round(), [rows])
            own, others = (Sample(len(part), part.mean(), part.std()) for part in parts)
            alarms += bool(own.deviation and is_far(own, others)) + bool(missing_codes(parts[0]))
    assert alarms <= 3


@pytest.mark.parametrize(
    ("name", "event", "other", "warns"),
    [
        *(("y", *pair, True) for pair in [("control", "case"), ("survived", "died"), ("2", "1"), ("2 no", "1 yes")]),
        *(("y", *pair, False) for pair in [("dead", "alive"), ("yes", "no"), ("1_yes", "0_no"), ("case", "control")]),
        ("CNSR", "1", "0", True),
    ],
)
def test_an_event_is_doubted_unless_words_or_the_user_settle_it(name, event, other, warns):
    assert any(event_problems(name, [event], [other], is_stated=False)) == warns
    assert not any(event_problems(name, [event], [other], is_stated=True))
