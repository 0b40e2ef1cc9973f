"""Lead or follow among several aggregators, as the operator decides.

`Service` adds the change between the roles of leader and standby to the service of rounds, and is the object that the
routes call.

A round is acknowledged once enough aggregators hold it with the *stamp* of the leader's term.
"""

import asyncio

from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._rounds.events import Claim, RecordClosed
from fedjob_aggregator._rounds.machine import step
from fedjob_aggregator._service.rounds import RoundService
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol.aggregator_api import (
    AggregatorState,
    Holdings,
    Leadership,
    Progress,
    RoundRecord,
)


class Service(RoundService):
    """The rounds of one job, with the changes of leadership."""

    def leader_url(self) -> str | None:
        """Return the leader's URL; empty if it is this aggregator, ``None`` if there is no leader now."""
        if self._replica is None or self._replica.leads(self.state):
            return ""
        leadership = self._replica.leadership
        if leadership is None or self._replica.is_leader:  # no election yet, or it has led in an outdated term
            return None
        return leadership.leader_url

    @property
    def replica(self) -> Replica:
        """The role among several aggregators.

        Raises:
            Refusal: ``bad-request``: there is only one.
        """
        if self._replica is None:
            raise Refusal(
                ErrorCode.BAD_REQUEST, "this aggregator is the only one of its job; start it with --replica NAME"
            )
        return self._replica

    async def appoint(self, leadership: Leadership) -> AggregatorState:
        """Lead or follow in a term, as the operator decides.

        Raises:
            Refusal: By `Replica.is_new`; ``wrong-job``; ``stale-term``; ``wrong-base``: it does not hold what the job
                committed; ``storage-full``; ``bad-request``: there is only one aggregator.
        """
        replica = self.replica
        async with self._operator_lock:
            step(self.state, Claim(job_uid=leadership.job_uid, term=leadership.term))  # only to refuse an invalid claim
            if replica.is_new(leadership):
                await replica.follower.leave()
                await self._claim(leadership.job_uid, leadership.term)
                if leadership.leader == replica.name:
                    await self._lead(replica, leadership)
                elif leadership.leader is not None:
                    await self._follow(replica, leadership)
                replica.appoint(leadership)
                self._changed.set()
            return self.overview()

    async def _lead(self, replica: Replica, leadership: Leadership) -> None:
        """Lead in a term; if a round is held on top of the committed one, it counts once it is acknowledged."""
        store = replica.store
        base = leadership.committed
        if not replica.has_led:
            replica.check_base(base)
        await self._await_steps([self._writer.perform(lambda: store.stamp(leadership.term))])
        if replica.has_led:  # appointed again, so its open round goes on
            return
        replica.has_led = True
        self.registrations.pulses.clear()
        replica.begin_waiting()
        record = store.record
        newest = store.newest
        is_ahead = newest is not None and (base is None or newest.round > base.round)
        last_counted = store.log.record(newest.round - 1) if is_ahead and newest is not None else record
        self._resume(last_counted)
        if store.tensors is not None:
            self._receiver.expect(store.tensors)
        if is_ahead and record is not None:
            self._commit = asyncio.create_task(self._adopt(record))

    async def _adopt(self, record: RoundRecord) -> None:
        """Commit a round of an earlier leader."""
        await self._acknowledged()
        self._committed(record)
        if self.store.log.last_round >= record.round:
            self._apply(RecordClosed(record=record))

    async def _follow(self, replica: Replica, leadership: Leadership) -> None:
        """Become a standby. A former leader first gives up its open round."""
        if replica.has_led:
            self._receiver.stop_all(Refusal(ErrorCode.NOT_LEADER, "another aggregator leads now"))
            self._cancel_timers()
            await self._await_steps([self._writer.perform(replica.store.settle_log)])  # after what was being written
            self._writer.end_round()
            replica.has_led = False
            self._resume(replica.store.record)
        replica.follower.follow(leadership, copied=lambda: self._resume(self.store.record))

    async def report_standby(self, name: str, progress: Progress, wait_seconds: float) -> Holdings:
        """Store the report of a standby and return what this leader holds, once that differs.

        Raises:
            Refusal: By `Replica.hear`; ``wrong-job``; ``bad-request``: there is only one aggregator.
        """
        replica = self.replica
        if progress.job_uid != self.state.job_uid:
            raise Refusal(ErrorCode.WRONG_JOB, f"this aggregator serves job {self.state.job_uid}")
        replica.hear(name, progress, self.state)
        self._changed.set()
        await self._wait_while(lambda: replica.is_equal(progress) and replica.leads(self.state), wait_seconds)
        self.check_leads()
        return replica.holdings(self.state).model_copy(update={"members": self.registrations.known()})
