"""Turn a Flower strategy's messages into the rounds of a job, and replay finished rounds after a resume.

This runs in the process of the `ServerApp`, for one start of a strategy, a *stage*. `Rounds.deliver` writes the
messages to files, asks ``fedjob run`` to have the clients answer them, and reads their replies and the committed model.
A resumed app starts from its first line again, so finished rounds are kept in a *journal*, and answered from there.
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
Replies: TypeAlias = dict[int, Any]
"""The content of each client's reply, or the reason why it has none."""


class Rounds:
    """The rounds of one stage.

    Args:
        ask: Sends a request about the stage's job to `fedjob run`, and returns the answer.
        begin: Creates the job, unless it exists.
        files: The files of the stage.
        nodes: The grid.
        spec: The spec of the job.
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
        if len(sent) < len(messages) or not sent.keys() <= set(range(self._nodes.count)):
            self._nodes.refuse("the strategy sends several messages to one node, or one to no node; send one per node")
        if kinds == {"get_parameters"} and not self.number and len(sent) == 1:
            replies = dict.fromkeys(sent, self._initial_model())
        elif kinds == {"train"}:
            replies = self.train(sent)
        elif kinds == {"evaluate"} and self._is_open and not self._has_evaluated:
            self._has_evaluated = True
            if not self.is_replay:
                self.record["evaluate"] = self._exchange("evaluate", sent)[0]
            replies = self.record.get("evaluate", {})
        else:
            self._nodes.own_messages(messages)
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
        committed = dict(decode(Path(answer["model"]).read_bytes())[0])
        self.model = unmasked(in_order(committed, self._parameters.get("order", ())), self._infinite)
        self._check([reply for reply in replies.values() if not isinstance(reply, str)])
        layouts = {index: each if isinstance(each, str) else without_values(each) for index, each in replies.items()}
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
        shown = {
            prefixes[source] + name: value for source, each in self.metrics.items() for name, value in each.items()
        }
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
        file = self._files.messages(self.number, kind)
        if not file.exists():  # after a resume, clients may be answering it already
            parts = {
                str(i): (each.content, each.metadata.message_type, each.metadata.group_id) for i, each in sent.items()
            }
            save(file, parts)
        clients = sorted(map(int, names_in(file)))
        answer = self._ask(kind, round=self.number, clients=clients or [0])
        replies = {
            index: answer["errors"].get(str(index)) or load(self._files.reply(self.number, kind, index), "content")
            for index in clients
        }
        return replies, answer

    def _check(self, replies: list[RecordDict]) -> None:
        """Refuse replies of which the job's mean is not Flower's."""
        layouts = [places(arrays_in(reply), self.model) for reply in replies]
        if any(layout != layouts[0] for layout in layouts):
            self._nodes.refuse(f"round {self.number}: the clients returned different arrays; all must return the same")
        if self._parameters.get("unweighted"):
            return
        weights = [measured(reply, self.weight_key)[0] or 0 for reply in replies]
        used = [whole_weight(weight, self.weight_key) for weight in weights]
        total = sum(weights) or 1
        total_used = sum(used) or 1
        if not all(math.isclose(a / total, b / total_used, abs_tol=1e-6) for a, b in zip(weights, used, strict=True)):
            self._nodes.refuse(
                f"round {self.number}: the weights {weights[:5]} ({self.weight_key}) cannot be summed exactly; send "
                "integers from all clients, or floats from 0.001 to 1e6 under a weighted_by_key of your own"
            )

    def _with_model(self, replies: Replies) -> Replies:
        """Put the round's model in the place of updates that were not kept; it is their mean."""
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
