"""Invariants of secure sums, judged by the status, the bytes on the network and the parties' disks."""

import base64
import json
import os
from http import HTTPStatus
from pathlib import Path

import numpy as np

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_protocol._codes import routes
from fedjob_protocol._messages.party_api import PartyView, ReadyReport, RevealTask
from fedjob_protocol._privacy.masked_arrays import Part, apply_masks
from fedjob_protocol._privacy.masks import Masks, removal, with_wide_masks
from fedjob_protocol._privacy.secure_api import Purpose, SumName
from fedjob_protocol._steps.api import StepView
from tests.support.world.http import Request, Response
from tests.support.world.invariants import require


class Secrecy:
    """Checks that each sum has one seal, stored in time, and that nothing plain leaves a party."""

    def __init__(self, *, has_masks: bool) -> None:
        self._has_masks = has_masks
        self._seals: dict[tuple[Purpose, int], str] = {}
        self._masked: dict[tuple[SumName, int], bytes] = {}
        self._synced: dict[int, int] = {}
        """The durable length of files, by inode."""
        self.revealed: set[SumName] = set()

    def synced(self, descriptor: int) -> None:
        """Stand in for `os.fsync`."""
        file = os.fstat(descriptor)
        self._synced[file.st_ino] = file.st_size

    def written(self, status: FederatedJobStatus) -> None:
        """Check a status write."""
        if (intent := status.secure_sum) and (intent.seal or (intent.purpose, intent.round) in self._seals):
            first = self._seals.setdefault((intent.purpose, intent.round), intent.seal)
            require(first == intent.seal, f"{intent.purpose} {intent.round} has lost its seal, or has a second one")

    def asked(self, request: Request) -> None:
        """Check a request of an operator."""
        if request.path == routes.REVEAL_PATH:
            task = RevealTask.model_validate_json(request.body)
            is_stored = self._seals.get((task.sum.purpose, task.sum.round)) == task.seal
            require(is_stored, f"a party is asked for its seed before the seal is in the status: {task.sum}")

    def sent(self, request: Request) -> None:
        """Check a request of a client."""
        if not self._has_masks or request.method == "GET":
            return
        match request.path.split("/")[3:]:
            case ["0", "updates", _] | [_, "failures", _]:
                pass
            case [_, "ready", _]:
                reports = ReadyReport.model_validate_json(request.body).reports.values()
                require(not any(each.metrics or each.epochs for each in reports), "plain metrics leave a party")
            case [number, "masked", party]:
                attempt = int(request.headers[routes.ATTEMPT_HEADER])
                name = SumName(purpose=Purpose.UPDATE, round=int(number), attempt=attempt)
                self._left_masked(name, int(party), request.body)
            case _:
                require(False, f"a plain update leaves a party: {request.path}")

    def answered(self, request: Request, response: Response, folder: Path) -> None:
        """Check a response of the client with this state directory."""
        if not self._has_masks or response.status != HTTPStatus.OK:
            return
        party = None
        if request.path == routes.STEP_PATH:
            view = StepView.model_validate_json(response.body)
            has_values = view.metrics or any(each.value is not None for each in view.answers.values())
            require(not has_values, f"a plain answer leaves a party: {view.purpose}")
            party = view.party
        elif request.path in (routes.ROSTER_PATH, routes.REVEAL_PATH):
            party = PartyView.model_validate_json(response.body)
        if party is None:
            return
        require(party.blank is None or not party.blank.rows, "a plain summary leaves a party")
        if party.masked:
            self._left_masked(party.sum, party.ready.party, base64.b64decode(party.masked))
        if party.seed:
            self._left_seed(party, json.loads(request.body).get("seal"), folder)

    def _left_masked(self, name: SumName, party: int, data: bytes) -> None:
        require(_looks_random(data), f"a plain input leaves party {party}: {name}")
        first = self._masked.setdefault((name, party), data)
        require(first == data, f"party {party} sends two inputs to one attempt: {name}")

    def _left_seed(self, view: PartyView, seal: str | None, folder: Path) -> None:
        name, party = view.sum, view.ready.party
        durable = "".join(file.read_text()[: self._synced.get(file.stat().st_ino, 0)] for file in folder.rglob("seals"))
        lines = [line for line in durable.splitlines() if line.startswith(f"{name.purpose} {name.round} ")]
        is_stored = lines == [f"{name.purpose} {name.round} {seal}"]
        require(is_stored, f"party {party} reveals before the seal is on its disk: {name}")
        data, masks = self._masked[name, party], removal([view.seed])
        readings = [with_wide_masks(data, masks), with_wide_masks(data, Part.WIDE.masks(masks)), _as_sums(data, masks)]
        is_hidden = all(_looks_random(each[: len(data)]) for each in readings)
        require(is_hidden, f"the seed of party {party} alone unmasks its input: {name}")
        self.revealed.add(name)


def _as_sums(data: bytes, masks: Masks) -> bytes:
    """Apply masks to the first frame of an input to a round."""
    values = np.frombuffer(data, "<i8", len(data) // 8).copy()
    apply_masks([values], Part.SUMS.masks(masks))
    return values.tobytes()


def _looks_random(data: bytes) -> bool:
    """Every plain input ends with a zero. A random word is this near to zero once in 2^55."""
    return bool((np.abs(np.frombuffer(data, "<i8", len(data) // 8)) > 256).all())
