"""A strict member remembers the rows that jobs have used, and refuses nearly the same ones."""

import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import numpy as np
import pytest

from fedjob_agent._checks.member import disclosures
from fedjob_client._policy.admission import permitted
from fedjob_client.errors import RefusedError
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._tables.checks.rehearsal import rehearse
from fedjob_workloads._tables.reading.reader import load_libraries
from fedjob_workloads._tables.strict.history import FILE
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, study, training

SIMILAR = "statistics.allowSimilarRows: "
TRAINERS = ["builtin:logistic", "builtin:linear"]
AT = np.arange(160)


def with_gaps(*rows):
    return np.where(np.isin(AT, rows), "", (60 + AT * 11 % 37).astype(str))


def remembering(folder, columns=None, **policy):
    return Member(folder, columns or patients() | {"pulse": with_gaps(9)}, remembers=True, trainers=TRAINERS, **policy)


@pytest.mark.costly
@pytest.mark.parametrize("gaps", [0, 1, 4, 5])
def test_rows_are_the_same_as_before_or_differ_by_a_whole_cell(tmp_path, gaps):
    member = remembering(tmp_path, patients() | {"pulse": with_gaps(*range(gaps))})
    assert member.answer("ill ~ arm") == ACCEPTED
    assert member.answer("ill ~ arm + pulse").startswith(SIMILAR if gaps in (1, 4) else ACCEPTED)
    assert member.answer("ill ~ arm") == ACCEPTED


def test_jobs_under_the_exception_are_still_remembered(tmp_path):
    member = remembering(tmp_path, statistics={"allowSimilarRows": True})
    assert member.answer("ill ~ arm") == member.answer("ill ~ pulse") == ACCEPTED
    assert remembering(tmp_path).answer("ill ~ age").startswith(SIMILAR)


def test_groups_count_as_sets(tmp_path):
    member = remembering(tmp_path)
    assert member.answer("weight ~ I(age > 50)") == ACCEPTED
    assert member.answer("weight ~ I(age > 51)").startswith(SIMILAR)
    assert member.answer("weight ~ 1", subset="age > 49").startswith(SIMILAR)
    assert member.answer("weight ~ 1", subset="age > 50") == ACCEPTED


@pytest.mark.slow
def test_gaps_do_not_pad_a_difference(tmp_path):
    member = remembering(tmp_path, patients() | {"pulse": with_gaps(*range(6)), "sodium": with_gaps(*range(5))})
    assert member.answer("ill ~ age", describe=["sodium"]) == ACCEPTED
    assert member.answer("ill ~ pulse", describe=["sodium"]).startswith(SIMILAR)


def test_rows_are_recognised_in_another_export(tmp_path):
    columns = patients() | {"pulse": with_gaps(9)}
    member = remembering(tmp_path, columns)
    assert member.answer("ill ~ pulse") == ACCEPTED
    columns |= {
        "sodium": with_gaps(10),
        "weight": np.array([f"{at:.3f}".replace(".", ",") for at in columns["weight"]]),
    }
    columns |= {"crp": np.char.replace(columns["crp"].astype(str), ".", ","), "chart": columns["chart"][::-1]}
    member.write({name.upper(): columns[name] for name in reversed(columns)}, AT[::-1], ";")
    assert member.answer("ill ~ sodium").startswith(SIMILAR)  # as many rows as before, but one is another
    assert member.answer("ill ~ pulse") == ACCEPTED


@pytest.mark.parametrize("change", ["none", "column removed", "column updated"])
@pytest.mark.slow
def test_a_file_may_grow_only_by_a_whole_cell(tmp_path, change):
    columns, member = patients(), remembering(tmp_path)
    member.write(columns, AT[:150])
    assert member.answer("ill ~ age") == ACCEPTED
    if change == "column removed":
        del columns["crp"]
    elif change == "column updated":
        columns["crp"][:30] += 1
    for rows, expected in ((151, SIMILAR), (150, ACCEPTED), (155, ACCEPTED)):
        member.write(columns, AT[:rows])
        assert member.answer("ill ~ age").startswith(expected)


def test_one_of_many_equal_rows_counts(tmp_path):
    columns = {name: patients()[name] for name in ("arm", "ill")}
    member = remembering(tmp_path, columns)
    assert member.answer("ill ~ arm") == ACCEPTED
    member.write(columns, AT[1:])
    assert member.answer("ill ~ arm").startswith(SIMILAR)


@pytest.mark.parametrize("held_out", [0, 0.2])
@pytest.mark.slow
def test_trainings_share_the_history_with_studies(tmp_path, held_out):
    member = remembering(tmp_path)
    assert member.answer("ill ~ age") == member.answer(training(label="ill", heldOut=held_out)) == ACCEPTED
    assert member.answer(training(label="ill", heldOut=held_out, missing="Drop")).startswith(SIMILAR)
    assert member.answer(training("linear", label="pulse", heldOut=held_out)).startswith(SIMILAR)


def test_a_server_cannot_bring_a_dropped_row_back_within_a_job(tmp_path):
    trainer = remembering(tmp_path).join(training(label="ill", heldOut=0, missing="Drop")).trainer
    rehearse(trainer)
    with pytest.raises(RefusedError, match=SIMILAR):
        trainer.summary(Question(left_out=("pulse",)))
    features = tuple(each for each in trainer.preparation.features if each.key != "pulse")
    with pytest.raises(RefusedError, match=SIMILAR):
        trainer.prepare(
            type(trainer.preparation)(design=trainer.preparation.design, classes=("0", "1"), features=features)
        )


@pytest.mark.slow
def test_csv_and_npz_have_both_rules_without_statistics(tmp_path):
    columns = {name: patients()[name] for name in ("age", "weight", "ill")}

    def answer(kind, rows, labels):
        x = np.column_stack([columns["age"], columns["weight"]])
        np.savez(tmp_path / "rows.npz", x_train=x[:rows], y_train=labels[:rows], x_test=x, y_test=labels)
        member = remembering(tmp_path, entry={"name": kind, "path": f"rows.{kind}"}, statistics=None)
        member.write(columns | {"ill": labels}, AT[:rows])
        return member.answer(training())

    for kind, rows in (("csv", 160), ("npz", 100)):
        assert answer(kind, rows, (AT < 3) * 1).startswith(SMALL)
        assert answer(kind, rows, columns["ill"]) == ACCEPTED
        assert answer(kind, rows - 1, columns["ill"]).startswith(SIMILAR)


def test_check_reads_the_history_and_adds_nothing(tmp_path):
    member = remembering(tmp_path)

    def check(formula, **settings):
        return disclosures(member.site, permitted(member.site, study(formula, **settings)), state=lambda: member.state)

    check("ill ~ pulse")
    assert member.answer("ill ~ age") == ACCEPTED
    check("ill ~ age", subset="age > 50")
    assert member.answer("ill ~ age", subset="age > 51") == ACCEPTED
    with pytest.raises(RefusedError, match=SIMILAR):
        check("ill ~ pulse")


@pytest.mark.slow
def test_of_similar_jobs_at_the_same_time_one_is_accepted(tmp_path):
    member = remembering(tmp_path, patients() | {f"lab{at}": with_gaps(at) for at in range(4)})
    load_libraries()
    with ThreadPoolExecutor(4) as pool:
        first, *others = sorted(pool.map(member.answer, [f"ill ~ lab{at}" for at in range(4)]))
    assert first == ACCEPTED
    assert all(answer.startswith(SIMILAR) for answer in others)


@pytest.mark.parametrize(
    ("damage", "message"), [("PRAGMA user_version = 2", "format 2"), ("UPDATE jobs SET members = x'00'", "damaged")]
)
@pytest.mark.slow
def test_the_history_has_no_cell_and_refuses_jobs_if_it_is_unreadable(tmp_path, damage, message):
    member = remembering(tmp_path)
    assert member.answer("weight ~ arm") == ACCEPTED
    content = (member.state / FILE).read_bytes()
    assert not any(cell in content for cell in (b"placebo", b"K-1113", b"77.77", np.float64(77.77).tobytes()))
    with closing(sqlite3.connect(member.state / FILE, isolation_level=None)) as database:
        database.execute(damage)
    assert message in member.answer("weight ~ arm")
    (member.state / FILE).write_bytes(content[:5000])
    assert "restore it" in member.answer("weight ~ arm")
