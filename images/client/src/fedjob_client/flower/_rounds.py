"""Turn a Flower strategy's messages into the rounds of a job, and replay finished rounds after a resume.

This runs in the process of the `ServerApp`, for one stage. `Rounds.deliver` writes the messages to files, asks
``fedjob run`` to have the clients answer them, and reads their replies and the committed model. A resumed app starts
from its first line again, so finished rounds are kept in a journal, and answered from there.
"""

import math
import shutil
from collections.abc import Callable, Mapping
from copy import deepcopy
from functools import cached_property
from pathlib import Path
from typing import Any, Final, TypeAlias

from flwr.app import Error, Message, RecordDict
from flwr.common import Code, GetParametersRes, Status, ndarrays_to_parameters
from flwr.common.constant import ErrorCode

from fedjob_client.flower._archive import load, names_in, save
from fedjob_client.flower._arrays import (
    arrays_in,
    filled,
    in_order,
    infinities,
    model_of,
    places,
    record_of,
    unmasked,
    without_values,
)
from fedjob_client.flower._files import StageFiles
from fedjob_client.flower._legacy import CONVERSIONS
from fedjob_client.flower._nodes import Nodes
from fedjob_client.flower._replies import EXAMPLES, measured, whole_weight
from fedjob_client.trainer import Metrics, Params
from fedjob_protocol._numerics.tensors import decode

WITH_STATE: Final = frozenset({"FedAvgM", "FedAdam", "FedYogi", "FedAdagrad"})
"""The strategies that keep a momentum between rounds."""
Replies: TypeAlias = dict[int, Any]
"""By client: the content of its reply, or a string with the reason why it has failed."""


class Rounds:
    """The rounds of one stage.

    Args:
        ask: Sends a request about the stage's job to `fedjob run`, and returns the answer.
        begin: Creates the job, unless it exists.
        files: The files of the stage.
        nodes: The grid, through which the app sends messages. Node ``i + 1`` is client i.
        spec: The spec of the job. Its model parameter ``readsUpdates`` says whether the app needs each client's arrays.
        keeps_models: Keep the model of each round, for code of the app that sees it again in a replay.
    """

    def __init__(
        self,
        ask: Callable[..., Any],
        begin: Callable[[], None],
        files: StageFiles,
        nodes: Nodes,
        spec: Mapping[str, Any],
        *,
        keeps_models: bool,
    ) -> None:
        self._ask = ask
        self._begin = begin
        self._files = files
        self._nodes = nodes
        self._keeps_models = keeps_models
        self._limit = spec["rounds"]
        self._parameters = spec["model"]["parameters"]
        self.strategy: str = spec["strategy"]["name"]
        self.weight_key: str = self._parameters.get("weightKey", EXAMPLES[0])
        self.number = 0
        """The current round; 0 before the first."""
        self.model: Params = {}
        """The committed model of this round."""
        self.base: Params = {}
        """The model of the round before."""
        self.record: dict[str, Any] = {}
        """Data for a replay: `Replies` by kind, and ``metrics`` of the training."""
        self.metrics: dict[str, Metrics] = {}
        """The app's metrics of this round: ``server``, ``clients`` and ``train``."""
        self.failures: list[str] = []
        self.is_replay = False
        self.is_resumed = files.record(1).exists()
        self._is_open = False
        self._has_evaluated = False

    def deliver(self, messages: list[Message]) -> list[Message]:
        """Return the replies to the messages of a training or an evaluation."""
        if not messages:
            return []
        kinds = {message.metadata.message_type.partition(".")[0] for message in messages}
        sent = {message.metadata.dst_node_id - 1: message for message in messages}
        has_repeated_node = len(sent) < len(messages)
        has_unknown_node = not sent.keys() <= set(range(self._nodes.count))
        if has_repeated_node or has_unknown_node:
            self._nodes.refuse("the strategy sends several messages to one node, or one to no node; send one per node")
        if kinds == {"get_parameters"} and not self.number and len(sent) == 1:
            replies = dict.fromkeys(sent, self._initial_model())
        elif kinds == {"train"}:
            replies = self.train(sent)
        elif kinds == {"evaluate"} and self._is_open and not self._has_evaluated:
            self._has_evaluated = True
            if not self.is_replay:
                self.record["evaluate"], _ = self._exchange("evaluate", sent)
            replies = self.record.get("evaluate", {})
        else:
            self._nodes.own_messages(messages)  # refuses the app
        return [self._reply(index, reply, sent.get(index, messages[0])) for index, reply in sorted(replies.items())]

    def train(self, sent: Mapping[int, Message]) -> Replies:
        """Begin the next round; without messages, it keeps the model."""
        self.close()
        if self.number == self._limit:
            self._nodes.refuse(f"the strategy trains more often than num_rounds ({self._limit}); raise that")
        if not sent and self.strategy not in {"FedAvg", "FedProx"}:
            self._nodes.refuse(f"the strategy trains no client in round {self.number + 1}; use FedAvg for such rounds")
        self._begin()
        self.number += 1
        self._is_open = True
        self._has_evaluated = False
        self.metrics = {}
        self.base = self.model or model_of(load(self._files.initial, "arrays"))
        self.is_replay = self._files.record(self.number).exists()
        if self.is_replay:
            self.record = load(self._files.record(self.number), "record")
            self.model = model_of(load(self._model_file(), "arrays"))
            return self._with_model(self.record["train"])
        replies, answer = self._exchange("train", sent)
        committed, _ = decode(Path(answer["model"]).read_bytes())
        ordered = in_order(dict(committed), self._parameters.get("order", ()))
        self.model = unmasked(ordered, self._infinite)  # the job's model has zeros in place of infinite values
        self._check([reply for reply in replies.values() if not isinstance(reply, str)])
        layouts = {
            index: reply if isinstance(reply, str) else without_values(reply) for index, reply in replies.items()
        }
        self.record = {"train": layouts}
        return replies if self._parameters.get("readsUpdates") else self._with_model(replies)

    def close(self) -> None:
        """End the round. The job goes on only once it has the metrics, so the journal is never behind it."""
        if not self._is_open:
            return
        self._is_open = False
        if not self.is_replay:
            save(self._model_file(), {"arrays": record_of(self.model)})
            save(self._files.record(self.number), {"record": self.record})
        shutil.rmtree(self._files.mailbox(self.number), ignore_errors=True)
        prefixes = {"server": "", "clients": "clients/" if "server" in self.metrics else "", "train": "train/"}
        shown = {prefixes[source] + name: value for source, own in self.metrics.items() for name, value in own.items()}
        self._ask("report", round=self.number, metrics=shown)

    @cached_property
    def _infinite(self) -> Params:
        return infinities(model_of(load(self._files.initial, "arrays")))

    def _model_file(self) -> Path:
        return self._files.model(self.number if self._keeps_models else None)

    def _initial_model(self) -> RecordDict:
        self._begin()
        self._ask("initialize")
        parameters = ndarrays_to_parameters(load(self._files.initial, "arrays").to_numpy_ndarrays())
        result = GetParametersRes(Status(Code.OK, ""), parameters)
        return CONVERSIONS.getparametersres_to_recorddict(result, keep_input=True)

    def _exchange(self, kind: str, sent: Mapping[int, Message]) -> tuple[Replies, Any]:
        """Have the clients answer their messages. Return their replies, and the answer of ``fedjob run``."""
        file = self._files.messages(self.number, kind)
        if not file.exists():  # after a resume, clients may be answering it already
            parts = {
                str(index): (message.content, message.metadata.message_type, message.metadata.group_id)
                for index, message in sent.items()
            }
            save(file, parts)
        clients = sorted(map(int, names_in(file)))
        # A job's round needs a participant. Without messages, client 0 returns the model unchanged.
        answer = self._ask(kind, round=self.number, clients=clients or [0])
        replies = {
            index: answer["errors"].get(str(index)) or load(self._files.reply(self.number, kind, index), "content")
            for index in clients
        }
        return replies, answer

    def _check(self, replies: list[RecordDict]) -> None:
        """Refuse replies whose mean in the job would differ from Flower's, by their arrays or by rounded weights."""
        layouts = [places(arrays_in(reply), self.model) for reply in replies]
        if any(layout != layouts[0] for layout in layouts):
            self._nodes.refuse(f"round {self.number}: the clients returned different arrays; all must return the same")
        if self._parameters.get("unweighted"):
            return
        measurements = [measured(reply, self.weight_key) for reply in replies]
        weights = [weight or 0 for weight, _ in measurements]
        integers = [whole_weight(weight, self.weight_key) for weight in weights]
        total = sum(weights) or 1
        integer_total = sum(integers) or 1
        keeps_shares = all(
            math.isclose(weight / total, integer / integer_total, abs_tol=1e-6)
            for weight, integer in zip(weights, integers, strict=True)
        )
        if not keeps_shares:
            self._nodes.refuse(
                f"round {self.number}: the weights {weights[:5]} ({self.weight_key}) cannot be summed exactly; send "
                "integers from all clients, or floats from 0.001 to 1e6 under a weighted_by_key of your own"
            )

    def _with_model(self, replies: Replies) -> Replies:
        """Give each reply the committed model in place of its arrays, which were not kept. Their mean is that model."""
        contents = {index: reply for index, reply in replies.items() if not isinstance(reply, str)}
        if not contents:
            return replies
        arrays = filled(arrays_in(next(iter(contents.values()))), self.model)
        return replies | {
            index: RecordDict({**content, **dict.fromkeys(content.array_records, arrays)})
            for index, content in contents.items()
        }

    def _reply(self, index: int, reply: Any, message: Message) -> Message:
        kind = message.metadata.message_type
        request = Message(RecordDict(), index + 1, kind, group_id=message.metadata.group_id)
        if not isinstance(reply, str):
            return Message(deepcopy(reply), reply_to=request)  # the strategy may change it; bytes are not copied
        self.failures.append(f"round {self.number}, client {index}, {kind}: {reply}")
        return Message(Error(ErrorCode.CLIENT_APP_RAISED_EXCEPTION, reply), reply_to=request)
