"""With ``group`` in its policy, every limit of a member counts patients."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._baseline.figures import Evaluated, confusions
from fedjob_client._baseline.outcomes import Outcomes
from fedjob_client._models.ranking import class_metrics, class_sums
from fedjob_client.errors import ColumnError
from fedjob_client.testing import simulate
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.algorithms import DisclosureError, State
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.table_one.quantiles import _winsorised
from fedjob_workloads._studies.table_one.samples import Samples
from fedjob_workloads._tables.checks.rehearsal import rehearse
from fedjob_workloads._tables.formula.tree import column
from fedjob_workloads._tables.pooled.isolation import isolates_few
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.rows import JoiningSite
from fedjob_workloads._trees.algorithm import Boosting
from tests.support.visits import names, visits
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, study, training

AT = np.arange(60)
GROUP = {"group": "patient_id"}
BY_ROW = {"oneRowPerPatient": True}
SIMILAR = "statistics.allowSimilarRows: "
TRAINERS = ["builtin:logistic", "builtin:linear", "builtin:cox"]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "parameters"),
    [
        ("pulse ~ diet", {}),
        ("pulse ~ dose", {}),
        ("pulse ~ I(rank > 57)", {}),
        ("pulse ~ I(rank > 30) + I(rank > 32)", {}),
        ("pulse ~ I(rank == 12)", {}),
        ("pulse ~ I(2^rank)", {}),
        ("pulse ~ arm + received", {}),
        ("pulse ~ arm * side", {}),
        ("pulse ~ 1", {"subset": "rank < 8"}),
        ("pulse ~ age + height + rank + I(rank^2)", {"subset": "rank < 12"}),
    ],
)
def test_rows_of_few_patients_are_no_group(tmp_path, formula, parameters):
    columns = visits(
        diet=np.where(AT == 7, "tube", "normal"),
        dose=np.where(AT < 3, AT + 1.5, 0),
        rank=AT,
        received=(AT % 2) ^ (AT < 3),
        side=np.where((AT % 4 == 0) | (AT == 1), "left", "right"),
    )
    assert Member(tmp_path, columns, entry=BY_ROW).answer(formula, **parameters) == ACCEPTED
    assert "statistics." in Member(tmp_path, columns, entry=GROUP).answer(formula, **parameters)


@pytest.mark.parametrize(
    ("job", "figure"),
    [
        (study("pulse ~ age", by="diet"), withheld.GROUPS),
        (study("Surv(age, ill) ~ arm + strata(.site)", timeGrid=5), withheld.CURVES),
    ],
)
def test_rows_of_few_patients_are_not_described(tmp_path, job, figure):
    columns = visits(diet=np.where(AT == 7, "tube", "normal"))
    assert not Member(tmp_path, columns, entry=BY_ROW).join(job).trainer.site.frame.consent.withheld
    assert Member(tmp_path, columns, entry=GROUP).join(job).trainer.site.frame.consent.withholds(figure)


@pytest.mark.costly
@pytest.mark.parametrize("entry", [{}, {"ignore": ["patient_id"]}, {"offer": ["pulse", "diet", "age"]}])
@pytest.mark.parametrize("having", [4, 5])
def test_a_withheld_column_still_counts_and_stays_unnamed(tmp_path, entry, having):
    member = Member(tmp_path, visits(diet=np.where(having > AT, "tube", "normal")), entry=GROUP | entry)
    expected = ACCEPTED if having == 5 else f"{SMALL}fewer than 5 patients have some value of diet"
    assert member.answer("pulse ~ diet + age").startswith(expected)
    summary = member.join(study("pulse ~ age")).trainer.summary(Question())
    assert (summary.repeated, summary.patient_rows) == (None, 1)
    assert "patient_id" not in summary.model_dump_json()


def test_ordinary_jobs_are_accepted_one_after_another(tmp_path):
    member = Member(tmp_path, visits(150, 1 + np.arange(150) % 8), entry=GROUP, trainers=TRAINERS, remembers=True)
    for job in ("pulse ~ arm * age + log(height) + cluster(patient_id)", "ill ~ I(age > 60)", training(label="ill")):
        assert member.answer(job) == ACCEPTED


@pytest.mark.parametrize("parameter", ["group", "split"])
def test_a_job_cannot_name_or_guess_the_column(tmp_path, parameter):
    member = Member(tmp_path, visits(), entry=GROUP, trainers=TRAINERS)
    (answer,) = {member.answer(training(label="ill", **{parameter: name})) for name in ("patient_id", "age")}
    assert f"only the site may set {parameter}" in answer


@pytest.mark.parametrize("reader", ["table", "csv"])
def test_a_training_needs_enough_patients_in_each_class(tmp_path, reader):
    for having, expected in ((4, SMALL), (20, ACCEPTED)):
        columns = visits(ill=(having > AT) * 1, arm=AT % 2)
        member = Member(tmp_path, columns, entry=GROUP | {"name": reader}, trainers=TRAINERS)
        assert member.answer(training(label="ill")).startswith(expected)


def test_the_survey_withholds_what_few_patients_have(tmp_path):
    columns = visits(diet=np.where(AT < 4, "tube", "normal"), dose=np.where(AT == 3, 7.5, 0))
    member = Member(tmp_path, columns, entry=GROUP, statistics={"allowSmallGroups": True})
    diet, dose, _ = member.join(study("pulse ~ diet + dose")).trainer.summary(Question()).columns
    assert [level.key for level in diet.levels] == ["normal"]
    assert (dose.hides_values, dose.total) == (True, 0)


def test_names_are_no_category_even_if_the_policy_names_no_patient(tmp_path):
    member = Member(tmp_path, visits(each=12, who=names(60)), entry=BY_ROW, trainers=TRAINERS)
    assert "Kim" not in member.join(training(label="ill")).trainer.summary(Question()).model_dump_json()


def test_quartiles_hide_the_values_of_the_most_extreme_patients(tmp_path):
    frame = Member(tmp_path, visits(rank=AT), entry=GROUP).join(study("pulse ~ rank")).trainer.site.frame
    values = _winsorised(Samples(column("rank"), (), None, ()), 0, frame).values
    assert (values[0], values[-1]) == (4, 55)


def test_metrics_need_enough_held_out_patients(tmp_path):
    member = Member(tmp_path, visits(20), entry=GROUP, trainers=TRAINERS, statistics={"allowSmallGroups": True})
    trainer = member.join(training("linear", label="pulse")).trainer
    rehearse(trainer)
    with pytest.raises(ColumnError, match="fewer than 5 patients to evaluate"):
        trainer.evaluate(trainer.init(0), EvalConfig(round=0))


def test_rates_and_bins_rest_on_enough_patients():
    owners = np.repeat(np.arange(12, dtype=np.uint64), 6)
    risks = (owners + 1) / 13
    probabilities, y = np.column_stack([1 - risks, risks]), (owners > 9) * 1
    assert class_metrics(probabilities, y, 5, owners).keys() == {"specificity"}
    sizes = [int(rows) for name, rows in class_sums(probabilities, y, 5, owners).items() if name[:2] == "n/"]
    assert [len({*members}) for members in np.split(owners, np.cumsum(sizes)[:-1])] == [5, 8]


def test_a_confusion_matrix_hides_the_errors_of_few_patients():
    owners = np.repeat(np.arange(20, dtype=np.uint64), 6)
    y = (owners >= 10) * 1
    predicted = (owners >= 8) * 1
    is_right = (predicted == y) * 1.0
    outcomes = Outcomes(y=y, predicted=predicted, classes=2, values={"accuracy": is_right})
    model = Evaluated({"accuracy": is_right.mean()}, outcomes)
    assert confusions(model, model, 5).alone[0] == (50, 10)
    assert confusions(model, model, 5, owners).alone[0] == (50, None)


def test_a_leaf_needs_the_rows_of_enough_patients():
    table = SimpleNamespace(patients=np.repeat(AT.astype(np.uint64), 6))
    site = JoiningSite(table, min_cell=5, max_parameter_ratio=1)
    with pytest.raises(DisclosureError, match="minLeafRows to 32"):
        Boosting(min_leaf_rows=24).check_disclosure(State(), site)
    Boosting(min_leaf_rows=32).check_disclosure(State(), site)


def test_noise_for_one_row_is_refused_if_a_patient_has_several(tmp_path):
    noise = {"unit": "Record", "clipNorm": 1, "noiseMultiplier": 1, "delta": 1e-5, "maxEpsilon": 8}
    privacy = Privacy.model_validate({"differential": noise, "columns": [{"name": "age", "mean": 50, "scale": 20}]})
    job = training(label="ill", classes=2).model_copy(update={"privacy": privacy})
    assert "a patient has several" in Member(tmp_path, visits(), entry=GROUP, trainers=TRAINERS).answer(job)
    assert Member(tmp_path, visits(each=1), entry=GROUP, trainers=TRAINERS).answer(job) == ACCEPTED


@pytest.mark.parametrize("switched", range(1, 7))
def test_weighted_sums_that_isolate_few_patients_are_found(switched):
    for seed in range(5):
        rng = np.random.default_rng(seed)
        owners = np.repeat(np.arange(80, dtype=np.uint64), rng.integers(2, 12, 80))
        planned = rng.normal(size=len(owners))
        given = planned + (owners < switched) * rng.normal(size=len(owners))
        x = np.column_stack([np.ones(len(owners)), planned, given, rng.lognormal(size=(80, 5))[owners]])
        assert isolates_few(lambda x=x: np.array_split(x, 3), 5, owners) == (switched < 5)


def answer_as(name, folder, columns, rows=slice(None), **entry):
    """Offer some rows under a name, and ask for the same study each time."""
    data = {name: {"name": "table", "path": "rows.csv", **entry}}
    member = Member(folder, {key: cells[rows] for key, cells in columns.items()}, remembers=True, data=data)
    job = study("height ~ age")
    return member.answer(job.model_copy(update={"data": job.data.model_copy(update={"name": name})}))


@pytest.mark.costly
@pytest.mark.parametrize("export", ["same", "updated", "renumbered", "more visits"])
def test_the_history_counts_the_patients_who_have_left(tmp_path, export):
    assert answer_as("first", tmp_path, visits(), **GROUP) == ACCEPTED
    later = visits(each=7 if export == "more visits" else 6)
    order = (later["patient_id"] - 5000) // 3
    later["pulse"] += export == "updated"
    later["patient_id"] += 9000 * (export == "renumbered")
    assert answer_as("later", tmp_path, later, order >= 4, **GROUP).startswith(SIMILAR)
    assert answer_as("later", tmp_path, later, order >= 5, **GROUP) == ACCEPTED


def test_many_new_rows_of_one_patient_are_a_small_difference(tmp_path):
    assert answer_as("first", tmp_path, visits(), **GROUP) == ACCEPTED
    assert answer_as("first", tmp_path, visits(each=np.where(AT == 0, 30, 6)), **GROUP).startswith(SIMILAR)


def test_an_entry_without_patients_is_compared_by_row(tmp_path):
    assert answer_as("first", tmp_path, visits(), **BY_ROW) == ACCEPTED
    assert answer_as("first", tmp_path, visits(), slice(1, None), **GROUP).startswith(SIMILAR)
    assert answer_as("first", tmp_path, visits(), **GROUP) == ACCEPTED


@pytest.mark.parametrize(("changed", "rows"), [("pulse", AT[1:-1]), ("age", AT[1:-1]), ("pulse", AT[1:])])
def test_a_second_name_is_recognised_without_a_column_of_patients(tmp_path, changed, rows):
    columns = visits(each=1)
    del columns["patient_id"]
    assert answer_as("first", tmp_path, columns, AT[:-1]) == ACCEPTED
    columns[changed] += 1
    assert answer_as("later", tmp_path, columns, rows).startswith(SIMILAR)


@pytest.mark.parametrize(
    "formula",
    [
        "Surv(ifelse(ill == 1, age, weight), ill == 1 | died == 1) ~ arm + strata(.site)",
        "Surv(ifelse(ill == 0, age, weight), ifelse(ill == 0, 2 * died, 1) == 2) ~ arm + strata(.site)",
        "Surv(ifelse(ill == 1, age, weight), ill == 1 | crp * 20 > weight) ~ arm + strata(.site)",
        "crp ~ I(age > 45) * weight + I(age > 60)",
    ],
)
def test_a_cell_that_no_row_could_have_is_not_small(tmp_path, formula):
    assert Member(tmp_path, patients() | {"died": np.arange(160) % 2}).answer(formula) == ACCEPTED


def described():
    at = np.arange(160)
    return patients() | {"cause": np.where(at < 2, "rabies", np.where(at % 2, "fall", "burn")), "hiv": (at < 2) * 1}


def test_table_one_leaves_out_a_described_column_with_a_rare_value():
    common = described() | {"cause": np.resize(["rabies", "fall", "burn"], 160)}
    sites = [{name: cells.astype(str) for name, cells in columns.items()} for columns in (described(), common)]
    (result,) = simulate(Study(formula="ill ~ age", describe=["cause", "hiv", "ward"]), sites, statistics={}).results
    assert [each.variable for each in result.baseline.characteristics] == ["ill", "age", "ward"]
    assert any("Table 1 lacks cause, hiv" in note for note in result.notes)


def test_a_described_column_confirms_no_guess_at_its_rare_value(tmp_path):
    member = Member(tmp_path, described())
    job = study("ill ~ age", describe=["cause"])

    def answers(guess):
        values = ["burn", "fall", guess]
        columns = [{"name": "ill"}, {"name": "age"}, {"name": "cause", "categories": values}]
        masked = job.model_copy(update={"privacy": Privacy(secure_aggregation={}, columns=columns)})
        plain = member.join(job).trainer.summary(Question(known={"cause": values}))
        return plain, member.join(masked).trainer.figures()[1]

    assert answers("rabies") == answers("plague")
    assert member.answer("ill ~ cause", describe=["cause"]).startswith(SMALL)


@pytest.mark.costly
@pytest.mark.parametrize("cells", [("1", "0"), ("rabies", "none"), ("7.5", "")])
def test_a_described_column_does_not_tell_the_size_of_its_small_group(tmp_path, cells):
    def summary(having):
        member = Member(tmp_path, visits(finding=np.where(having > AT, *cells)), entry=GROUP)
        return member.join(study("pulse ~ age", describe=["finding"])).trainer.summary(Question())

    assert summary(1) == summary(3) != summary(5)


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        (study("pulse ~ age"), 1),
        (study("pulse ~ age", describe=["crp"]), 8),
        (study("pulse ~ crp", subset="rank < 40"), 8),
        (study("pulse ~ age", subset="rank > 0"), 8),
        (training("linear", label="crp"), 8),
    ],
)
def test_a_report_learns_to_hide_the_gaps_and_exclusions_of_few_patients(tmp_path, job, expected):
    columns = visits(rank=AT, crp=np.where(AT == 7, np.nan, AT * 7 % 23 + 0.5))
    member = Member(tmp_path, columns, entry=GROUP, trainers=TRAINERS)
    assert member.join(job).trainer.summary(Question()).patient_rows == expected
