"""Model check of surveys, hosts, secure sums, evaluation by clients and memory, with whole programs in virtual time.

Like `test_model_check`, but the clients are the real ones, and all calls pass the real routes.
FEDJOB_MODEL_CHECK_STEPS sets the number of random schedules for each job. FEDJOB_MODEL_CHECK_STRIDE sets the distance
between the steps at which a program crashes; with 1, it crashes at each.
"""

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache, partial
from itertools import cycle
from pathlib import Path
from random import Random
from typing import Final

import pytest

from fedjob_client._secure import party
from fedjob_client._secure.folder import PartyFolder
from fedjob_client._secure.masked_upload import MaskedUpload
from fedjob_client._tasks import completion
from fedjob_client._training.site import ClientSite
from fedjob_operator._api.resolve import num_clients
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType, IntentState, Phase
from fedjob_operator._core.decide import decide
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.masks import Masks
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.screening import SCREENING_PURPOSES
from tests.support.builders import JobBuilder, a_job
from tests.support.world import counting
from tests.support.world.simulation import Fault, Faults, draw_faults, exactly, late_requests, no_faults
from tests.support.world.whole import CRASHES, WHOLE_RATES, WholeWorld
from tests.support.world.world import Outcome, Setting, check, check_outcome, play, undisturbed
from tests.unit.operator.core.test_model_check import failed

pytestmark = pytest.mark.timeout(900)  # the number of steps is limited; a timeout would look like a job that hangs
SCHEDULES: Final = int(os.environ.get("FEDJOB_MODEL_CHECK_STEPS", "8"))
STRIDE: Final = int(os.environ.get("FEDJOB_MODEL_CHECK_STRIDE", "23"))
MASKS: Final = {"secureAggregation": {}}
COLUMNS: Final = [{"name": "dose"}, {"name": "ward", "categories": ["east", "north", "west"]}]
JOB: Final = a_job().with_status(term=0).having(evaluation={"modes": ["Clients"]})
GROUP: Final = {"device": "CPU", "backoffLimit": 20}


def counted(clients: int, per_pod: int = 1) -> JobBuilder:
    return JOB.clients(clients, clientsPerPod=per_pod, trainer=f"{counting.__name__}:Counting", **GROUP)


def remembered(clients: int, per_pod: int, **policy: int) -> JobBuilder:
    strategy = {"name": f"{counting.__name__}:Remembering", "traits": {"keepsMemory": True}}
    return counted(clients, per_pod).rounds(3).policy(**policy).having(strategy=strategy)


def unequal() -> JobBuilder:
    """Return a job of a host and two processes, whose groups have their own steps and batches."""
    common = {"trainer": f"{counting.__name__}:Stepping"} | GROUP
    groups = [
        {"name": "fast", "replicas": 2, "clientsPerPod": 2, "training": {"localSteps": 8, "batchSize": 64}} | common,
        {"name": "slow", "replicas": 1} | common,
        {"name": "small", "replicas": 1, "training": {"epochs": 3, "batchSize": 8}} | common,
    ]
    return JOB.having(training={"localSteps": 2}, clientGroups=groups)


def study(folder: Path) -> JobBuilder:
    """Return a job of a host and two sites. The last has hardly any doses, and few rows of one ward."""
    groups, rng = [], Random(0)
    for name, clients, wards in (("a", 2, 40), ("b", 1, 40), ("c", 1, 2)):
        cells = ["north"] * wards + ["east", "west"] * 30
        doses = ["5.2", "5.5", "5.8", *[""] * 59] if name == "c" else [f"{rng.uniform(4, 6):.2f}" for _ in cells]
        rows = [f"{dose},{ward},{rng.choice(('no', 'yes'))}" for dose, ward in zip(doses, cells, strict=True)]
        (file := folder / f"{name}.csv").write_text("\n".join(["dose,ward,cured", *rows]))
        groups.append(
            {"name": name, "replicas": clients, "clientsPerPod": clients, "data": {"path": str(file)}} | GROUP
        )
    data = {"name": "table", "parameters": {"label": "cured", "classes": ["no", "yes"]}}
    return JOB.rounds(1).having(model={"name": "logistic"}, data=data, clientGroups=groups)


def with_subset(folder: Path) -> JobBuilder:
    """Return a formula for the same sites, in which only the subset reads the dose."""
    strategy = {"name": "Study", "parameters": {"formula": "cured ~ 1", "subset": "dose > 5"}}
    return study(folder).rounds(20).having(model={"name": "none"}, data={"name": "table"}, strategy=strategy)


JOBS: Final[dict[str, Callable[[Path], JobBuilder]]] = {
    "hosts": lambda _: counted(5, 3),
    "masks": lambda _: counted(3).having(privacy=MASKS),
    "masked hosts": lambda _: counted(5, 2).having(privacy=MASKS),
    "unequal groups": lambda _: unequal(),
    "masked unequal groups": lambda _: unequal().having(privacy=MASKS),
    "survey": lambda folder: study(folder).having(minClients=2).policy(minReports=2),
    "masked survey": lambda folder: study(folder).having(privacy=MASKS | {"columns": COLUMNS}),
    "subset": with_subset,
    "masked subset": lambda folder: with_subset(folder).having(privacy=MASKS | {"columns": [{"name": "cured"}]}),
    "subset in turns": lambda folder: with_subset(folder).having(clientPods="PerRound"),
    "memory": lambda _: remembered(5, 2, clientsPerRound=2, overSelect=3, minReports=2),
    "masked memory": lambda _: remembered(7, 2, minReports=6).rounds(2).having(privacy=MASKS),
    "hosts at their deadline": lambda _: remembered(6, 3, minReports=2, deadlineSeconds=3),
    "survey in turns": lambda folder: study(folder).having(clientPods="PerRound"),
    "evaluation in turns": lambda _: counted(5, 2).having(clientPods="PerRound"),
}
REFERENCES: Final = {"processes": lambda _: counted(5)}


def setting(name: str, job: JobBuilder) -> Setting:
    built = job.build()
    rates = dict(WHOLE_RATES)
    if built.spec.strategy.name == "Study":  # an exception ends it, which has its own test
        del rates["trainer raised"]
    return Setting(
        name=name,
        job=built,
        num_clients=num_clients(built.spec),
        world=WholeWorld,
        faults=partial(draw_faults, rates=rates),
        gpus=2 if "clientPods" in job.spec else None,
        is_fixed=not job.spec["roundPolicy"],
    )


@pytest.fixture(scope="module")
def prepared(tmp_path_factory) -> Callable[[str], tuple[Setting, Outcome]]:
    """Return the setting of a job by name, with its outcome without faults."""
    folder = tmp_path_factory.mktemp("tables")

    @cache
    def prepare(name: str) -> tuple[Setting, Outcome]:
        which = setting(name, (JOBS | REFERENCES)[name](folder))
        baseline = undisturbed(which)
        assert baseline.status.phase is Phase.COMPLETE, baseline.status.message
        return which, baseline

    return prepare


def single_crashes(which: Setting, crash: str, stride: int) -> Iterator[Callable[[Random], Faults]]:
    """Yield one crash for each of some steps of the schedule with seed 0."""
    world = WholeWorld(which, 0, faults=no_faults)
    world.run()
    return (exactly([Fault(crash, nth)]) for nth in range(world.faults.opportunities[crash] - 1, 0, -stride))


def many_crashes(rng: Random) -> Faults:
    return Faults(rng=rng, rates=dict.fromkeys((*CRASHES, "answer lost", "request duplicated"), 0.01), budget=12)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["hosts", "masked survey", "survey in turns", "memory", "masked unequal groups"])
def test_a_job_survives_a_schedule_of_crashes(name, prepared):
    which, baseline = prepared(name)
    assert check(which, 1, baseline, faults=many_crashes).faults


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_a_job_survives_random_faults(name, prepared, sampled):
    which, baseline = prepared(name)
    kinds = cycle((which.faults, many_crashes, which.faults, late_requests))
    outcomes = [check(which, seed, baseline, faults=next(kinds)) for seed in sampled(range(2, 2 + SCHEDULES))]
    assert any(outcome.faults for outcome in outcomes)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["subset", "masked subset", "subset in turns"])
def test_a_study_fails_at_the_first_exception_of_a_site(name, prepared):
    which, _ = prepared(name)
    outcome = WholeWorld(which, 0, faults=exactly([Fault("trainer raised", 6)])).run()
    assert outcome.status.condition(ConditionType.FAILED).reason == Reason.DATA_ERROR
    assert outcome.status.rounds.committed == 1


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.parametrize("crash", CRASHES)
@pytest.mark.parametrize("name", ["hosts", "masked hosts", "survey", "masked survey"])
def test_a_job_survives_a_crash_at_any_step(name, crash, prepared):
    which, baseline = prepared(name)
    for faults in single_crashes(which, crash, STRIDE):
        assert check(which, 0, baseline, faults=faults).faults


@pytest.mark.slow
@pytest.mark.parametrize("name", ["hosts", "masked hosts", "evaluation in turns"])
def test_hosts_masks_and_turns_give_the_result_of_plain_processes(name, prepared):
    check_outcome(*prepared(name), prepared("processes")[1], title=name)


def test_groups_train_and_evaluate_with_their_own_values_also_under_masks(prepared):
    plain, masked = (prepared(name)[1] for name in ("unequal groups", "masked unequal groups"))
    assert [record.digest for record in masked.records] == [record.digest for record in plain.records]
    for outcome in (plain, masked):
        assert outcome.records[-1].metrics["loss"] == pytest.approx((64 + 64 + 32 + 8) / 4)


@pytest.mark.slow
def test_the_jobs_reach_what_they_are_to_check(prepared):
    revealed = [*prepared("masked survey")[1].revealed, *prepared("masked subset")[1].revealed]
    assert {name.purpose for name in revealed} == set(Purpose) - SCREENING_PURPOSES  # those need a federation
    for name in ("survey in turns", "masked survey", "subset", "masked subset", "subset in turns"):
        assert any("'dose'" in warning for warning in prepared(name)[1].status.survey.warnings)
    assert all(record.metrics for record in prepared("hosts")[1].records[1:])
    memory = prepared("memory")[1]
    late = [(number, client) for number, client in memory.trainings if client not in memory.contributors[number]]
    assert any(client in later for number, client in late for later in memory.contributors[number + 1 :])


@pytest.mark.slow
def test_a_schedule_is_reproducible_from_its_faults(prepared):
    which, baseline = prepared("masked hosts")
    first = play(which, 1, baseline, faults=many_crashes)
    second = play(which, 1, baseline, faults=exactly(first.faults))
    assert (second.faults, second.revealed) == (first.faults, first.revealed)
    assert second.records[-1].committed_at == first.records[-1].committed_at


class Interrupted(WholeWorld):
    """Kills the operator at the first status for which ``interrupts`` returns true. The next comes hours later."""

    def __init__(self, which: Setting, interrupts: Callable[[FederatedJobStatus], bool], *, with_pods: bool) -> None:
        super().__init__(which, 0, faults=no_faults)
        self.shares_machine, self._interrupts, self.is_interrupted = with_pods, interrupts, False

    def _written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        super()._written(before, after)
        if not self.is_interrupted and self._interrupts(after):
            self.is_interrupted = True
            self.drivers[0].kill()

    def _start_operator(self) -> None:
        self.simulation.later(7200.0 * self.is_interrupted, super()._start_operator)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["hosts", pytest.param("masks", marks=pytest.mark.slow)])
def test_an_evaluation_outlasts_an_operator_that_is_away_for_hours(name, prepared):
    def is_evaluating(status):
        return status.current_round is not None and status.current_round.state is IntentState.EVALUATING

    which, baseline = prepared(name)
    world = Interrupted(which, is_evaluating, with_pods=False)
    outcome = world.run()
    check_outcome(which, outcome, baseline, title=name)
    outage = outcome.records[2].committed_at - outcome.records[1].committed_at
    assert outage.total_seconds() > which.job.spec.evaluation.deadline_seconds


@pytest.mark.costly
def test_new_pods_reveal_no_second_survey_after_a_crash_in_the_comparison(tmp_path):
    """The pods have lost their seals, and the difference of the two totals would be the new row."""

    def adds_row(status):
        if is_comparing := status.secure_sum is not None and status.secure_sum.purpose is Purpose.COMPARISON:
            with (tmp_path / "b.csv").open("a") as table:
                table.write("\n5.55,east,yes")
        return is_comparing

    outcome = Interrupted(setting("a new row", JOBS["masked survey"](tmp_path)), adds_row, with_pods=True).run()
    assert outcome.status.condition(ConditionType.FAILED).reason == Reason.SEAL_BROKEN
    assert [name.purpose for name in outcome.revealed] == [Purpose.SURVEY]


# The checks themselves are checked: with a broken rule, some schedule has to fail.


def assert_detected(which: Setting, baseline: Outcome, message: str, **rules) -> None:
    errors = filter(None, (failed(which, seed, baseline, **rules) for seed in range(20)))
    assert re.search(message, str(next(errors, "no schedule has failed")))


def own_mask_only(party, key, seed, roster):
    return Masks(added=(seed,))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "broken", "message"),
    [
        (PartyFolder, "keep_seal", PartyFolder.check_seal, "before the seal is on its disk"),
        (party, "party_masks", own_mask_only, "alone unmasks its input"),
        (party, "party_masks", lambda *_: Masks(), "a plain input leaves"),
        (completion, "disclosed", lambda report, _: report, "plain metrics leave"),
    ],
    ids=["forgets its seal", "has no masks for its peers", "has no masks", "tells its loss"],
)
def test_a_careless_party_is_detected(owner, name, broken, message, prepared, monkeypatch):
    which, baseline = prepared("masks")
    monkeypatch.setattr(owner, name, broken)
    assert_detected(which, baseline, message, faults=no_faults)


@pytest.mark.slow
def test_an_operator_that_asks_for_seeds_before_it_has_stored_the_seal_is_detected(prepared):
    def hasty(job, seen, now, platform):
        decision = decide(job, seen, now, platform=platform)
        if (intent := decision.status.secure_sum) and intent.seal:
            ahead = decide(job.model_copy(update={"status": decision.status}), seen, now, platform=platform)
            return replace(ahead, status=job.status)
        return decision

    assert_detected(*prepared("masks"), "before the seal is in the status", faults=no_faults, decide_=hasty)


@pytest.mark.slow
def test_a_host_that_adds_its_clients_twice_in_a_new_attempt_is_detected(prepared, monkeypatch):
    which, baseline = prepared("masked hosts")
    monkeypatch.setattr(MaskedUpload, "_miss", lambda self, clients: self.missing.update(dict.fromkeys(clients)))
    assert_detected(which, baseline, r"round \d of .* added|another input|other parties or inputs", faults=many_crashes)


@pytest.mark.slow
def test_a_client_that_remembers_a_late_answer_is_detected(prepared, monkeypatch):
    def newest(site):
        return dict(site._store[max(site._store)]) if set(site._store) else {}

    which, baseline = prepared("memory")
    monkeypatch.setattr(ClientSite.memory, "func", newest)
    assert_detected(which, baseline, "but remembers", faults=no_faults)
