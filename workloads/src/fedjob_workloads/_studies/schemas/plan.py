"""The *plan* of a study: its main model, and further ones that state only how they differ from it.

With the main model ``ill ~ arm + age`` in the subset ``age >= 18``, the entry ``{name: women, subset: sex == 1}``
*resolves* to the same formula in the subset ``(age >= 18) & (sex == 1)``.

Python takes mappings by name, in which ``None`` removes a setting. Kubernetes would sort their keys and drop the nulls,
so a manifest has lists, and names the removed settings in ``without``. `as_in_manifest` converts the one to the other.
"""

from collections.abc import Collection, Mapping
from numbers import Real
from typing import Annotated, Any, Final

from pydantic import ConfigDict, Field
from pydantic.alias_generators import to_camel

from fedjob_protocol.wire import Line, Message
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.validation import spelt_out
from fedjob_workloads._tables.formula.derived import as_entries
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.terms import expand
from fedjob_workloads._tables.formula.tree import Node

MAX_MODELS: Final = 30
MAIN: Final = ""
"""The name of the main model, which no further one can have."""
OF_WHOLE_PLAN: Final = frozenset({"models", "derived", "labels", "units", "describe"})
"""The settings that a further model cannot state."""
_OF_OUTCOME: Final = frozenset({"model", "positive", "competing", "periods"})
_DETAILS: Final = {"propensity": "estimand", "effect": "periods", "by": "siteEstimates"}
"""For a setting: the one that has no meaning without it."""
_LISTS: Final = frozenset({"positive", "describe", "competing", "times", "periods", "without"})


class PlanEntry(Message):
    """A further model. Its other fields are settings of a study, which are checked when it is resolved."""

    model_config = ConfigDict(extra="allow")

    name: Annotated[Line, Field(min_length=1, max_length=80)]
    """The model's name in the report."""
    without: Annotated[tuple[Line, ...], Field(max_length=20)] = ()
    """The main model's settings that this one does not take."""

    @property
    def settings(self) -> dict[str, Any]:
        """The settings that it states, by their names in a manifest."""
        return dict(sorted((self.model_extra or {}).items()))


def in_model(name: str, message: str) -> str:
    """Begin a message with the name of its model, unless that is the main one."""
    return message if name == MAIN else f"model {name!r}: {message}"


def as_in_manifest(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a study's settings with lists in place of mappings by name, and of single values."""
    converted = {name: _in_full(name, value) for name, value in settings.items()}
    models = settings.get("models")
    if isinstance(models, Mapping):
        models = [_named(name, model) for name, model in models.items()]
    if isinstance(models, list | tuple):
        converted["models"] = [_entry(model) if isinstance(model, Mapping) else model for model in models]
    return converted


def _in_full(name: str, value: object) -> object:
    if name == "derived":
        return as_entries(value)
    if name == "validation":
        return spelt_out(value)
    is_single = isinstance(value, str | Real)
    return [value] if name in _LISTS and is_single else value


def _named(name: object, model: object) -> dict[str, Any]:
    settings = model if isinstance(model, Mapping) else {"formula": model}
    return {"name": name, **settings}


def _entry(model: Mapping[str, Any]) -> dict[str, Any]:
    stated = {to_camel(str(name)): _in_full(name, value) for name, value in model.items()}
    entry: dict[str, Any] = {name: value for name, value in stated.items() if value is not None}
    if removed := sorted(stated.keys() - entry.keys()):
        entry["without"] = [*entry.get("without", ()), *removed]
    return entry


def resolved_settings(main: Mapping[str, Any], own: Mapping[str, Any], without: Collection[str]) -> dict[str, Any]:
    """Return all settings of a further model, given the main one's and its own, with trees for their expressions."""
    dropped = {"models", "describe", *without}
    dropped.update(detail for name, detail in _DETAILS.items() if name in without)
    dropped |= _OF_OUTCOME - _kept_of_outcome(main["formula"], own, without)
    if _time_key(own.get("formula", main["formula"])) != _time_key(main["formula"]):
        dropped.add("times")
    outcome = own.get("formula", main["formula"]).arguments[0]
    has_given_coefficients = "validation" in main and main["validation"].coefficients
    if "formula" in own and has_given_coefficients:
        dropped.add("validation")
    if not outcome.is_call("Surv"):  # another time keeps the grid, on which the sites' consent may depend
        dropped.add("timeGrid")
    inherited = {name: value for name, value in main.items() if name not in dropped}
    settings = {**inherited, **own}
    if "subset" in inherited and "subset" in own:
        settings["subset"] = _both(inherited["subset"], own["subset"])
    return settings


def _kept_of_outcome(main: Node, own: Mapping[str, Any], without: Collection[str]) -> frozenset[str]:
    """Return those of the main outcome's settings that hold for a further model's outcome too.

    ``Surv(days - 30, status)`` has the event of ``Surv(days, status)``. If it lost ``positive: 0``, it would count the
    censored rows instead.
    """
    further = own.get("formula", main)
    if further.arguments[0].key == main.arguments[0].key:
        return _OF_OUTCOME
    first = expand(main)
    second = expand(further)
    defines_own_event = "positive" in (*own, *without) or family_traits(str(own.get("model"))).has_thresholds
    if first.outcome.key != second.outcome.key or defines_own_event:
        return frozenset()
    return frozenset({"positive", "competing", "model"} if first.time and second.time else {"positive"})


def _time_key(formula: Node) -> str | None:
    time = expand(formula).time
    return time.key if time else None


def _both(first: Node, second: Node) -> Node:
    return parse(f"({first.text}) & ({second.text})")
