"""Collect the clients' answers to one question of a statistic, and update the statistic's state with them.

A statistic is an exchange between commits, such as the survey of tables or an evaluation. Its answers go to the
operator, since that decides on them. With secure aggregation they are masked, and only their total is known.

Such a secure sum is stored in the status as an intent before anyone is asked. Each pod is a party. The roster fixes the
parties of an attempt, and the seal fixes them for all further attempts. They then reveal seeds, which unmask the total.

In each pass, the caller creates a `Collector` and calls `intend`, `collect` and `update` in this order. It decides whom
to ask, and how long to wait. Answers are in memory only: each pass replays the statistic from its first question, and
asks for what is missing. After a crash, that is everything.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Generic

from fedjob_operator._api.resolve import has_on_demand_pods, num_clients, training_of
from fedjob_operator._core.scheduling.startup import reference_model, served_model
from fedjob_operator._core.state.actions import AskClients
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import Exchange, PodRole, PodView, Reply
from fedjob_operator._core.steps.csv_columns import with_columns
from fedjob_operator._core.steps.hosts import by_pod
from fedjob_operator._core.steps.secure_sums import Refused, refusal, sum_of, view_of
from fedjob_operator._core.steps.secure_totals import begin, total, unmasked
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._privacy.secure_api import Roster
from fedjob_protocol._statistics.evaluation import EvaluationSettings
from fedjob_protocol._statistics.interface import Inquiry, QuestionT, ResultT, Statistic
from fedjob_protocol._steps.api import ClientAnswer, StepTask
from fedjob_protocol.algorithms import Totals


@dataclass(frozen=True, slots=True, kw_only=True)
class Collected:
    """The progress of one exchange."""

    values: Mapping[int, Any] = field(default_factory=dict)
    """Without masks: the answers by client."""
    parties: Sequence[PartyView] = ()
    """With masks: the parties that are ready, by index."""
    failures: Mapping[int, ClientAnswer] = field(default_factory=dict)
    pending: Sequence[int] = ()
    """The clients that have neither answered nor failed, with or without a pod; none once a roster is fixed."""
    calls: tuple[AskClients, ...] = ()
    """The calls to the ready pods of the pending clients."""
    has_roster: bool = False
    """True if the parties of this attempt are fixed."""
    is_sealed: bool = False
    """True if no client can be left out any more."""
    is_revealed: bool = False
    """True if all parties of a secure sum have sent their seeds, so that the total can be read."""

    @property
    def answered(self) -> set[int]:
        """The clients that have answered or failed."""
        summed = (client for party in self.parties if party.ready for client in party.ready.examples)
        return {*self.values, *self.failures, *summed}

    @property
    def measured(self) -> set[int]:
        """In an evaluation: the clients that have answered, and have examples."""
        counts = {client: view.examples for client, view in self.values.items()}
        counts |= {
            client: count for party in self.parties if party.ready for client, count in party.ready.examples.items()
        }
        return {client for client, count in counts.items() if count != 0}


@dataclass(frozen=True)
class Collector(Generic[QuestionT, ResultT]):
    """One exchange of a statistic, in one pass of the decision."""

    context: Context
    statistic: Statistic[QuestionT, ResultT]
    state: Inquiry[QuestionT, ResultT]
    role: PodRole = PodRole.CLIENT

    def intend(self) -> Step | None:
        """Return the step that writes the intent of a secure sum; ``None`` once the clients may be asked."""
        purpose = self.statistic.purpose
        if not self.state.is_masked:
            return None
        has_intent = sum_of(self.context.status, purpose, self._round) is not None
        if has_intent or self._revealed():
            return None
        return begin(self.context, purpose, self._round)

    def collect(self, clients: Collection[int]) -> Collected:
        """Return what some clients have answered, and the calls to the others."""
        if revealed := self._revealed():
            return revealed
        wanted: Sequence[int] = sorted(clients)
        intent = None
        if self.state.is_masked:
            intent = sum_of(self.context.status, self.statistic.purpose, self._round)
            assert intent is not None
            if intent.seal or intent.roster:
                wanted = intent.clients
        task = self._task(attempt=intent.attempt if intent else None)
        answers = self._answers(task, frozenset(wanted))

        parties = []
        calls = []
        done = set(answers)
        for pod, pod_clients in self._pods(wanted):
            party = view_of(self.context, pod, task.sum_name) if task.sum_name else None
            if party and party.ready:
                parties.append(party)
                done.update(pod_clients)
            elif missing := [client for client in pod_clients if client not in answers]:
                # A party masks one sum for all its clients, so it cannot be asked for a part of them.
                asked = pod_clients if self.state.is_masked else missing[: self.statistic.max_clients]
                calls.append(self._call(pod, task, asked))

        pending = [client for client in wanted if client not in done]
        has_roster = intent is not None and intent.roster is not None
        return Collected(
            values={client: answer.value for client, answer in answers.items() if answer.value is not None},
            parties=parties,
            failures={client: answer for client, answer in answers.items() if answer.value is None},
            pending=() if has_roster else pending,
            calls=() if has_roster else tuple(calls),
            has_roster=has_roster,
            is_sealed=intent is not None and intent.seal is not None,
        )

    def update(self, collected: Collected, absent: Sequence[int] = ()) -> Inquiry[QuestionT, ResultT] | Step | Refused:
        """Return the next state, from the clients that have answered.

        Until a secure sum can be read, return the step that advances it, or the refusal of a party.

        Raises:
            AlgorithmError: The answers do not fit together.
        """
        roster = [party.ready for party in collected.parties if party.ready]
        state = replace(
            self.state,
            # A party's `blank` is the summary of its table with names only, and no figure.
            schemas={party.ready.party: party.blank for party in collected.parties if party.ready},
            roster=roster,
            failures={client: f"{answer.reason}: {answer.message}" for client, answer in collected.failures.items()},
            absent=absent,
        )
        values: Mapping[str, Any]
        if state.is_masked:
            # The layout names the numbers in a masked vector, in order.
            layout = self.statistic.layout(state) if roster else ()
            outcome = self._total(collected, tuple(roster), layout)
            if isinstance(outcome, Step | Refused):
                return outcome
            values = outcome
            weights = {client: count for ready in roster for client, count in ready.examples.items()}
        else:
            values = {self.statistic.answer_channel: collected.values}
            weights = dict.fromkeys(collected.values, 1)
        return self.statistic.update(state, Totals(values, weights, num_clients(self.context.spec)))

    def _call(self, pod: PodView, task: StepTask, clients: Sequence[int]) -> AskClients:
        task = task.model_copy(update={"clients": tuple(clients)})
        if pod.role is PodRole.CLIENT and isinstance(task.question, EvaluationSettings):
            # The batch size of a client's group may be all that its device can hold. The evaluator is in no group.
            batch_size = training_of(self.context.spec, client_group(self.context.job, pod.index)).batch_size
            task = task.model_copy(update={"question": task.question.model_copy(update={"batch_size": batch_size})})
        if task.origin:  # it names a model, so the client needs that model's order of columns
            task = with_columns(self.context, pod, task)
            view = self.context.view(self._round)
            if view and self.role is PodRole.CLIENT:
                states = {client: view.states[client] for client in clients if client in view.states}
                task = task.model_copy(update={"states": states})
        return AskClients(pod=pod, task=task)

    @property
    def _round(self) -> int:
        return self.state.model.round if self.state.model else 0

    @property
    def _repeats(self) -> int:
        """The earlier attempts at an evaluation without masks. A secure sum counts its own."""
        current = self.context.status.current_round
        return current.reevaluation.repeats if current and current.reevaluation and not self.state.is_masked else 0

    def _task(self, attempt: int | None) -> StepTask:
        context = self.context
        model = self.state.model
        return StepTask(
            job_uid=context.job.training_uid,
            purpose=self.statistic.purpose,
            round=self._round,
            clients=(0,),  # a placeholder, which `_call` replaces
            origin=served_model(context, model.round, model.digest) if model else None,
            initial=reference_model(context) if model else None,
            is_extra=self._round % context.spec.evaluation.period_rounds != 0
            or (model is not None and model.round == 0),
            masked_attempt=attempt,
            repeats=self._repeats,
            question=self.state.question,
        )

    def _pods(self, clients: Sequence[int]) -> Iterator[tuple[PodView, list[int]]]:
        evaluator = self.context.pods.evaluator
        if self.role is PodRole.CLIENT:
            yield from by_pod(self.context, clients)
        elif evaluator and evaluator.pod and evaluator.is_ready:
            yield evaluator.pod, [0]

    def _answers(self, task: StepTask, wanted: Collection[int]) -> dict[int, ClientAnswer]:
        """Return the answers that count. An unmasked evaluation counts even if its client is no longer wanted."""
        takes_all = self.statistic.measures_model and not self.state.is_masked
        replies = self.context.seen.replies.get(Exchange.of(task), {})
        answers = {}
        for (role, index), reply in sorted(replies.items()):
            if role is not self.role or reply.answer is None or reply.attempt != task.masked_attempt:
                continue
            is_wanted = takes_all or index in wanted
            if is_wanted and self._is_valid(index, reply):
                answers[index] = reply.answer
        return answers

    def _is_valid(self, index: int, reply: Reply) -> bool:
        """Return whether an answer still stands. A new program may have another file, or succeed where one failed."""
        pods = self.context.pods
        has_succeeded = reply.answer is not None and reply.answer.value is not None
        if self.statistic.measures_model and has_succeeded:
            return True
        if reply.task and reply.task.repeats != self._repeats:
            return False
        if self.role is PodRole.EVALUATOR:
            pod = pods.evaluator.pod if pods.evaluator else None
            return pod is not None and pod.incarnation == reply.incarnation
        if has_on_demand_pods(self.context.spec):  # a pod goes once it has answered
            return True
        if index not in pods.ready:  # a failed evaluation stands until a new pod can repeat it
            return self.statistic.measures_model
        return pods.clients[index].incarnation == reply.incarnation

    def _revealed(self) -> Collected | None:
        """Return the secure sum if all its parties have revealed their seeds.

        It is read from the remembered replies, so it stays available when the status has moved on to the next sum.
        """
        if not self.state.is_masked:
            return None
        intent = sum_of(self.context.status, self.statistic.purpose, self._round)
        if intent is not None and not intent.seal:
            return None
        replies = self._replies_of_last_attempt()
        parties = [reply.party for reply in replies.values() if reply.party and reply.party.seed and reply.roster_size]
        if not parties:
            return None
        roster_size = max(reply.roster_size for reply in replies.values())
        if len(parties) < roster_size:
            return None
        failures = {index: reply.answer for index, reply in replies.items() if reply.answer}
        return Collected(parties=parties, failures=failures, has_roster=True, is_sealed=True, is_revealed=True)

    def _replies_of_last_attempt(self) -> dict[int, Reply]:
        exchange = Exchange(purpose=self.statistic.purpose, round=self._round)
        replies = self.context.seen.replies.get(exchange, {})
        last_attempt = max((reply.attempt or 0 for reply in replies.values()), default=0)
        return {index: reply for (_, index), reply in sorted(replies.items()) if reply.attempt == last_attempt}

    def _total(self, collected: Collected, roster: Roster, layout: Sequence[str]) -> Step | Refused | Mapping[str, int]:
        if collected.is_revealed:
            return unmasked(collected.parties, layout)
        refusals = [refusal(answer, [client]) for client, answer in collected.failures.items()]
        return total(self.context, roster, refusals, layout)
