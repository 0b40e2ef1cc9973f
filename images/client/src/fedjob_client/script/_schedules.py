"""Keep a script's optimizers and schedules in step with the job, and with the script.

A client that misses rounds moves its schedules on, so that all clients have the same rate in a round. And a stored
state has the settings of the script that left it. If the script has other ones by now, these take effect.
"""

import copy
import logging
import uuid
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from numbers import Real
from typing import Any, Final, cast
from unittest.mock import patch

from torch.optim.lr_scheduler import LambdaLR, LRScheduler, ReduceLROnPlateau
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

from fedjob_client.errors import ScriptFaultError
from fedjob_client.script._forecast import Pace, can_end, is_of_timm, is_over, last_covered
from fedjob_client.script._keep import CHANGED_SETTING
from fedjob_client.script._model import RATE_SETTINGS
from fedjob_client.script._optimizers import optimizers_in, parameters_of, parts_of
from fedjob_client.script._watch.census import Census
from fedjob_client.torch._internals import is_compiling

OUTLASTED: Final = (
    "the job outlasts the script's schedule, so whole rounds would train at the rate 0 or past its end; lengthen the "
    "schedule to cover all rounds, or lower spec.rounds"
)

_log = logging.getLogger(__name__)


def unlisted(module: Any, keep: Sequence[Any], census: Census) -> list[Any]:
    """Return the model's optimizers and their schedules that ``keep`` lacks, in the same order in each process."""
    places = {id(item): place for place, item in enumerate(module.parameters())}
    listed = {id(part) for item in keep for part in parts_of(item)}
    # A schedule's state lacks that of its optimizer.
    stored = {id(part) for item in keep if id(item) not in map(id, census.schedules) for part in parts_of(item)}

    def order(item: Any) -> tuple[list[int], str, str]:
        trained = [places.get(id(each), -1) for part in optimizers_in(item) for each in parameters_of(part)]
        return trained, type(item).__name__, repr(_plain(item.state_dict()) if item in schedules else None)

    optimizers = [item for item in _outermost(census.optimizers) if id(item) not in stored]
    schedules = [item for item in _outermost(census.schedules) if id(item) not in listed]
    found = [item for item in (*optimizers, *schedules) if _trains(item, places)]
    return sorted(found, key=lambda item: (item in schedules, order(item)))


def without_steps() -> AbstractContextManager[object]:
    """Let a block move schedules on although their optimizers take no step."""
    return warnings.catch_warnings(action="ignore", category=UserWarning)


@contextmanager
def slowed(factor: float, reads: set[str]) -> Iterator[None]:
    """Let all optimizers step at a share of their rates, unless the script has read the job's rate itself."""
    own: dict[int, tuple[Any, Any]] = {}

    def lower(optimizer: Any, *_: Any) -> None:
        for group in optimizer.param_groups if reads.isdisjoint(RATE_SETTINGS) else ():
            if group.get("lr") is not None and id(group) not in own:  # a wrapper shares the groups
                own[id(group)] = optimizer, group["lr"]
                group["lr"] = factor * group["lr"]

    def restore(optimizer: Any, *_: Any) -> None:
        for group in optimizer.param_groups:
            if id(group) in own and own[id(group)][0] is optimizer:
                _, group["lr"] = own.pop(id(group))

    with register_optimizer_step_pre_hook(lower), register_optimizer_step_post_hook(restore):
        yield


class Schedules:
    """The optimizers and schedules in ``keep``. An item's ``driven_schedules`` are moved on by that item."""

    def __init__(self, keep: Sequence[Any], census: Census) -> None:
        parts = {id(part): part for item in keep for part in parts_of(item)}
        self._optimizers = list({id(part.param_groups): part for item in keep for part in optimizers_in(item)}.values())
        self.schedules = _outermost([part for part in parts.values() if id(part) in map(id, census.schedules)])
        driven = {
            id(part) for item in keep for each in getattr(item, "driven_schedules", ()) for part in parts_of(each)
        }
        self._followers = [
            item for item in self.schedules if id(item) not in driven and not isinstance(item, ReduceLROnPlateau)
        ]
        self._paced = [*self._followers, *(item for item in self.schedules if id(item) in driven)]
        self._live: set[int] = set()
        """Those of them that the last pass has stepped before they were over."""
        self._foreseen: set[object] = set()
        self._first = [copy.deepcopy(item.state_dict()) for item in self.schedules]
        self._settings = {
            "process": uuid.uuid4().hex,
            "groups": [_plain(optimizer.param_groups) for optimizer in self._optimizers],
            "schedules": _plain(self._first),
        }
        self._stored = self._settings
        """The settings with which the kept objects were stored."""
        self._round: int | None = 0
        """The last round that this client has trained; ``None`` if its state does not tell."""
        self.paces: list[Pace] | None = None
        """The pace in that round of each schedule that the script steps itself, and then of the driven ones."""

    def state_dict(self) -> dict[str, Any]:
        """Return the state, as plain data."""
        return {"settings": self._settings, "round": self._round, "paces": self.paces and list(map(tuple, self.paces))}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Set the state, which is empty if release 0.5 has stored it."""
        self._stored = state.get("settings") or {**self._settings, "process": None}
        self._round = state.get("round")
        self.paces = [Pace(*pace) for pace in state["paces"]] if state.get("paces") else None

    def apply_settings(self) -> None:
        """Give the restored objects the script's present settings; raise `ScriptFaultError` if that is ambiguous."""
        stored = self._stored
        if stored["process"] == self._settings["process"]:
            return
        if any(len(stored[kind]) != len(self._settings[kind]) for kind in ("groups", "schedules")):
            raise ScriptFaultError(CHANGED_SETTING, "it has another number of optimizers or schedules")
        changed = []
        for schedule, old, new in zip(self.schedules, stored["schedules"], self._settings["schedules"], strict=True):
            if _differing(old, new) - {"_last_lr"} or _has_other_function(schedule):
                changed.append(schedule)
        for optimizer, old, new in zip(self._optimizers, stored["groups"], self._settings["groups"], strict=True):
            own = [item for item in self.schedules if any(part is optimizer for part in optimizers_in(item))]
            has_changed = _apply_to_groups(optimizer.param_groups, old, new)
            edited = [item for item in own if item in changed]
            if not has_changed and not edited:
                continue
            if all(is_of_timm(item) or isinstance(item, ReduceLROnPlateau) for item in edited):
                for schedule in own:
                    self._adopt(schedule)
            else:
                self._replay(own, optimizer, new)
            rates = [group.get("lr") for group in optimizer.param_groups]
            _log.warning(
                "the script's optimizer or schedule has changed; the rest follows it, from the rates %s", rates
            )

    def needs_rehearsal(self, number: int) -> bool:
        """Return whether the schedules have to catch up with a round, and only a pass can tell their paces."""
        return bool(self._followers and self._missed(number)) and self.paces is None

    @contextmanager
    def following(self, number: int) -> Iterator[None]:
        """Move the schedules on to a round, and note how its pass steps them."""
        if missed := self._missed(number):
            with without_steps():
                for schedule, pace in zip(self._followers, self.paces or (), strict=False):
                    for _ in range(missed * pace.steps):
                        schedule.step()
                    if pace.offset is not None:
                        schedule.step(number - 1 + pace.offset)
        paces = dict.fromkeys(map(id, self._paced), Pace())
        self._live = set()
        with ExitStack() as stack:
            for kind in {type(item) for item in self._paced}:
                for method in ("step", "step_update") if hasattr(kind, "step_update") else ("step",):
                    stack.enter_context(patch.object(kind, method, _counting(kind, method, paces, self._live, number)))
            yield
        self._round = number
        self.paces = list(paces.values())

    def check_length(self, last_round: int) -> None:
        """After a pass, raise `ScriptFaultError` if all schedules will be over before the job's last round."""
        number = self._round or 0
        paced = list(zip(self._paced, self.paces or (), strict=True))
        question = (last_round, *(pace.steps for _, pace in paced))
        if question in self._foreseen or number > last_round or not 0 < len(paced) == len(self.schedules):
            return
        if not all(can_end(item, pace, last_round - number) for item, pace in paced):
            return
        self._foreseen.add(question)
        with without_steps():
            ends = [last_covered(item, pace, number, last_round) or 0 for item, pace in paced]
        end = max(*ends, number if self._live else number - 1)
        if end < last_round:
            raise ScriptFaultError(OUTLASTED, f"its {type(self._paced[0]).__name__} ends before round {end + 1}")

    def _adopt(self, schedule: Any) -> None:
        """Give a schedule the settings that have changed. It keeps its progress, which they do not determine."""
        place = self.schedules.index(schedule)
        keys = _differing(self._stored["schedules"][place], self._settings["schedules"][place]) - {"_last_lr"}
        schedule.load_state_dict(schedule.state_dict() | {key: copy.deepcopy(self._first[place][key]) for key in keys})
        if "min_lrs" in keys:
            for group, lowest in zip(schedule.optimizer.param_groups, schedule.min_lrs, strict=False):
                group["lr"] = max(group["lr"], lowest)
        pace = dict(zip(map(id, self._paced), self.paces or (), strict=False)).get(id(schedule))
        if pace and is_of_timm(schedule):
            positions = {method: last for method, (_, last) in pace.positions.items()}
            if not positions and pace.offset is not None:  # release 0.6 has stored only that
                positions["step"] = (self._round or 0) + pace.offset
            for method, position in positions.items():
                getattr(schedule, method)(position)

    def _missed(self, number: int) -> int:
        return 0 if self._round is None else number - 1 - self._round

    def _replay(self, schedules: list[Any], optimizer: Any, groups: list[dict[str, Any]]) -> None:
        """Take an optimizer's only schedule from its new start to the step that the stored one had reached."""
        schedule, *others = schedules
        has_steps = isinstance(schedule, LRScheduler) and hasattr(schedule, "last_epoch")
        is_whole = not others and len(groups) == len(optimizer.param_groups)
        if not has_steps or not is_whole or isinstance(schedule, ReduceLROnPlateau):
            raise ScriptFaultError(CHANGED_SETTING, f"its {type(schedule).__name__} cannot be replayed")
        reached = schedule.last_epoch
        schedule.load_state_dict(copy.deepcopy(self._first[self.schedules.index(schedule)]))
        for group, settings in zip(optimizer.param_groups, groups, strict=True):
            group.update({key: value for key, value in settings.items() if value is not None})
        with without_steps():
            for _ in range(int(reached - schedule.last_epoch)):
                schedule.step()


def _counting(kind: Any, method: str, paces: dict[int, Pace], live: set[int], number: int) -> Callable[..., Any]:
    """Wrap a class's method to note its calls. A wrapper in an instance would become a part of its state."""
    step: Callable[..., Any] = getattr(kind, method)

    def counted(schedule: Any, *arguments: Any, **named: Any) -> Any:
        if type(schedule) is kind and not is_compiling() and id(schedule) in paces:
            position = arguments[0] if arguments else named.get("epoch", named.get("num_updates"))
            pace = paces[id(schedule)]
            if not arguments and not named:
                pace = pace._replace(steps=pace.steps + 1)
            elif method == "step" and isinstance(position, int) and abs(position - number) <= 1:
                pace = pace._replace(offset=position - number)
            if is_of_timm(schedule) and isinstance(position, Real):
                last = cast("float", position)
                first, _ = pace.positions.get(method, (last, None))
                pace = pace._replace(positions={**pace.positions, method: (first, last)})
            paces[id(schedule)] = pace
            if id(schedule) not in live and not is_over(schedule):
                live.add(id(schedule))
        return step(schedule, *arguments, **named)

    return counted


def _apply_to_groups(groups: list[dict[str, Any]], old: list[dict[str, Any]], new: list[dict[str, Any]]) -> bool:
    """Set the values that differ, and return whether there are any. A rate keeps the factor that the loop gave it."""
    has_changed = False
    for group, before, now in zip(groups, old, new, strict=False):  # the loop may have added groups
        keys = _differing(before, now)
        has_changed |= bool(keys)
        base = "initial_lr" if "initial_lr" in before.keys() & now.keys() else "lr"  # a warm-up begins at another
        group.update({key: now[key] for key in keys - {"lr"}})
        if base in keys:
            group["lr"] = group["lr"] / before[base] * now[base] if before[base] else now["lr"]
    return has_changed


def _has_other_function(schedule: Any) -> bool:
    """Return whether the script has changed a function that no state holds, as with the length of a warm-up."""
    if not isinstance(schedule, LambdaLR):
        return False
    functions = zip(schedule.base_lrs, schedule.lr_lambdas, strict=True)
    return bool([base * function(schedule.last_epoch) for base, function in functions] != schedule.get_last_lr())


def _differing(old: dict[str, Any], new: dict[str, Any]) -> set[str]:
    """Return the keys with other values. Another version of a library may have further ones."""
    return {key for key in old.keys() & new.keys() if old[key] != new[key]}


def _plain(value: Any) -> Any:
    """Return the numbers and texts in nested settings; anything else becomes ``None``."""
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items() if key != "params"}
    if type(value) in (list, tuple):
        return type(value)(map(_plain, value))
    if getattr(value, "ndim", None) == 0:
        return value.item()
    return value if isinstance(value, int | float | str) else None


def _outermost(items: Sequence[Any]) -> list[Any]:
    inner = {id(part) for item in items for part in parts_of(item)[1:]}
    return [item for item in items if id(item) not in inner]


def _trains(item: Any, places: dict[int, int]) -> bool:
    return any(id(parameter) in places for part in optimizers_in(item) for parameter in parameters_of(part))
