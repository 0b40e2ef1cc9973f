"""Fixtures for fault runs: baseline and checked runs."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fedjob_protocol.aggregator_api import RoundRecord
from tests.faults.allowances import ALLOWANCES
from tests.faults.oracles import violations
from tests.faults.report import count, require_fault
from tests.support.faults.local import Job, Outcome, run
from tests.support.faults.points import Fault

Undisturbed = Callable[[Job], Outcome]


@pytest.fixture(scope="session")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> Undisturbed:
    """A job's run without faults; each job is run once."""
    outcomes: dict[str, Outcome] = {}

    def outcome_of(job: Job) -> Outcome:
        name = repr(job)
        if name not in outcomes:
            outcomes[name] = run(tmp_path_factory.mktemp("undisturbed") / "baseline", job)
            assert outcomes[name].exit == 0, outcomes[name].output
        return outcomes[name]

    return outcome_of


@pytest.fixture
def disturbed(undisturbed: Undisturbed, tmp_path: Path, request: pytest.FixtureRequest) -> Callable[..., Outcome]:
    """Run a job with faults, check it against all oracles, and record it."""

    def outcome_of(
        fault_class: str,
        job: Job,
        *faults: Fault,
        baseline: Job | None = None,
        log: Callable[[], tuple[RoundRecord, ...]] | None = None,
        may_miss: bool = False,
        **how: Any,
    ) -> Outcome:
        """Run a job like `run`. ``baseline`` is the baseline job; ``log`` supplies the log if a fault damaged it.

        With ``may_miss``, timing decides whether the run gets to the fault; if it does not, the test is skipped.
        """
        allowance = ALLOWANCES[fault_class]
        outcome = run(tmp_path, job, *faults, **how)
        assert outcome.exit == (0 if allowance.end is None else 1), outcome.output
        before, after = undisturbed(baseline or job).evidence, outcome.evidence
        after = replace(after, rounds=log()) if log else after
        problems = violations(before, after, allowance)
        happened = bool(outcome.happened if faults else how)
        count(request.node, fault_class, before, after, problems, happened=happened)
        assert not problems, "\n".join([*problems, outcome.output])
        require_fault(happened, may_miss=may_miss)
        return outcome

    return outcome_of
