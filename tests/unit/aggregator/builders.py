"""Builders of specs, updates and states for aggregator tests, with sensible defaults."""

from dataclasses import replace
from datetime import UTC, datetime

from fedjob_aggregator._rounds.admission import TaskReference
from fedjob_aggregator._rounds.events import (
    Claim,
    Committed,
    DeadlinePassed,
    Evaluate,
    Fold,
    Folded,
    KeepRecord,
    Offer,
    OfferReady,
    Open,
    RecordClosed,
    ReportFailure,
    UploadRefused,
    WriteCheckpoint,
)
from fedjob_aggregator._rounds.machine import step
from fedjob_aggregator._rounds.state import State
from fedjob_aggregator._rounds.views import make_record
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol.aggregator_api import (
    CheckpointInfo,
    Contribution,
    EvaluationReport,
    FailureReport,
    ModelReference,
    Participant,
    RefusedUpdate,
    RoundSpec,
)

JOB, BOOT = "job-uid", "boot"
NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


def sha(number):
    return f"sha256:{number:064x}"


def xxh(number):
    return f"xxh3-128:{number:032x}"


def a_spec(round_number=1, *, clients=3, base=..., **changes):
    if base is ...:
        base = None if round_number == 0 else ModelReference(round=round_number - 1, digest=sha(round_number - 1))
    values = {
        "job_uid": JOB,
        "term": 1,
        "attempt": 1,
        "base": base,
        "participants": tuple(Participant(client=client, name=f"client-{client}") for client in range(clients)),
        "clients_per_round": clients,
        "min_reports": 1,
        "deadline_seconds": 60,
    }
    return RoundSpec(**(values | changes))


def an_update(client=0, *, examples=10, digest=None):
    return Contribution(
        client=client,
        name=f"client-{client}",
        examples=examples,
        bytes=100,
        digest=digest or xxh(client),
        received_seconds=0.0,
        transfer_seconds=0.1,
    )


def a_ready(party, examples=None, attempt=1):
    """Return a party's statement, with keys and a signature that are not valid."""
    own = f"{party:064x}"
    keys = {"identity": f"ed25519:{own}", "key": own, "tag": own, "signature": own * 2}
    return Ready(context=sha(0), attempt=attempt, party=party, examples=examples or {party: 10}, **keys)


def reference(**changes):
    values = {"job_uid": JOB, "term": 1, "attempt": 1, "boot_id": BOOT}
    return TaskReference(**(values | changes))


class Driver:
    """Feeds events to the machine and records its requested actions without performing them."""

    def __init__(self, state=None):
        self.state = state or State(boot_id=BOOT)
        self.commands = []

    def apply(self, event):
        following = step(self.state, event)
        self.state = following.state
        self.commands = list(following.commands)
        return self.commands

    def asked(self, kind):
        return [command for command in self.commands if isinstance(command, kind)]

    @property
    def current(self):
        return self.state.current

    def claim(self, term=1, job_uid=JOB):
        return self.apply(Claim(job_uid=job_uid, term=term))

    def open(self, round_number=1, *, now=100.0, **changes):
        spec = changes.pop("spec", None) or a_spec(round_number, **changes)
        self.claim(spec.term, spec.job_uid)
        return self.apply(Open(round=round_number, spec=spec, now=now, at=NOON))

    def offer(self, client=0, *, round_number=None, attempt=1, **changes):
        number = self.current.round if round_number is None else round_number
        return self.apply(Offer(round=number, attempt=attempt, update=an_update(client, **changes)))

    def folded(self, client=0, *, attempt=1, now=101.0):
        return self.apply(Folded(round=self.current.round, attempt=attempt, clients=(client,), now=now))

    def report(self, client=0, *, attempt=1, **changes):
        self.offer(client, attempt=attempt, **changes)
        assert self.asked(Fold)
        return self.folded(client, attempt=attempt)

    def ready(self, ready):
        report = ReadyReport(job_uid=JOB, term=self.current.spec.term, boot_id=self.state.boot_id, ready=ready)
        return self.apply(OfferReady(round=self.current.round, report=report, now=101.0))

    def refuse(self, client, code, *, attempt=1):
        refused = RefusedUpdate(client=client, code=code, detail="why", bytes=5, attempt=attempt)
        return self.apply(UploadRefused(round=self.current.round, refused=refused))

    def fail(self, client, *, round_number=None, **changes):
        values = {"job_uid": JOB, "term": 1, "attempt": 1, "boot_id": BOOT, "reason": "TrainerError", "message": "oops"}
        report = FailureReport(**(values | changes))
        number = self.current.round if round_number is None else round_number
        return self.apply(ReportFailure(round=number, client=client, report=report))

    def deadline(self, *, attempt=1):
        return self.apply(DeadlinePassed(round=self.current.round, attempt=attempt))

    def commit(self):
        (command,) = self.asked(WriteCheckpoint)
        return self.apply(Committed(record=a_record(command.attempt)))

    def keep(self):
        (command,) = self.asked(KeepRecord)
        return self.apply(RecordClosed(record=command.record))

    def evaluate(self, round_number=1, **changes):
        values = {"job_uid": JOB, "term": 1, "digest": sha(round_number), "metrics": {"accuracy": 0.5}, "examples": 7}
        return self.apply(Evaluate(round=round_number, evaluation=EvaluationReport(**(values | changes))))


def a_record(attempt):
    parent = None if attempt.round == 0 else sha(attempt.round - 1)
    info = CheckpointInfo(round=attempt.round, digest=sha(attempt.round), parent=parent, bytes=1000)
    return make_record(attempt, info, committed_at=NOON, commit_seconds=0.25, fingerprint={})


def committed(round_number=0, *, closed=True, **changes):
    """Return a driver with the given round committed."""
    driver = Driver()
    for number in range(round_number + 1):
        last = number == round_number
        driver.open(number, **({"clients": 1} | (changes if last else {})))
        for client in range(driver.current.spec.clients_per_round):
            driver.report(client)
        driver.commit()
        if driver.asked(KeepRecord) and (closed or not last):
            driver.keep()
    return driver


def opened(round_number=1, **changes):
    """Return a driver with the given round open."""
    driver = committed(round_number - 1) if round_number else Driver()
    driver.open(round_number, **({"clients": 1} if round_number == 0 else {}) | changes)
    return driver


def restarted(state, **changes):
    """Return the state after a restart."""
    return replace(state, boot_id="another boot", current=None, **changes)
