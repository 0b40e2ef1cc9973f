"""Create the strategy or algorithm that ``spec.strategy`` names, for the aggregator and for clients.

The name is a built-in one, such as ``FedAvg``, a user's ``module:Class``, or an entry point of an installed package.
The manifest declares the traits of a custom algorithm, and `load` refuses a class with other traits. The operator never
imports this module, since it may run the user's code.
"""

import json
import os
import re
import sys
from collections.abc import Mapping
from copy import copy, deepcopy
from functools import cache, lru_cache
from importlib import import_module
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Any, Final

from pydantic import ValidationError

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._registry.builtin import STRATEGIES, implementation
from fedjob_protocol._registry.references import module_of, traits_line
from fedjob_protocol._registry.workloads import MissingWorkloadError, require_built_in
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.parameters import ParameterError, construct, field_errors
from fedjob_protocol._steps.tracebacks import located
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.algorithms._interface import check_site_methods
from fedjob_protocol.algorithms._traits import AVERAGING, Traits
from fedjob_protocol.declaration import ENTRY_POINTS
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy, Strategy

MAX_ARRAYS: Final = 8
"""Maximum number of arrays in a strategy's state."""
_ARRAY_NAME: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_.]{0,62}")


@cache
def offered() -> Mapping[str, EntryPoint]:
    """Return the strategies of other packages by name; searched only once, since that takes time."""
    return {entry.name: entry for entry in entry_points(group=ENTRY_POINTS)}


def extend_path(path: str | None) -> None:
    """Import from a folder first, or from several as in ``PYTHONPATH``."""
    if not path:
        return
    folders = [path] if Path(path).is_dir() else path.split(os.pathsep)
    sys.path[:0] = [folder for folder in folders if folder not in sys.path]


def load(settings: StrategySettings) -> Strategy | Algorithm:
    """Create a strategy or an algorithm. This imports ``module:Class``, so check a name from the network first.

    Raises:
        Refusal: ``bad-request``: the name is unknown, or a parameter or the declared traits are wrong. It has a cause
            if the user's code raised one.
    """
    if settings.name in STRATEGIES:
        return _built_in(settings)
    strategy = _custom(settings)
    _check_traits(settings, strategy)
    return strategy


def with_traits(settings: StrategySettings) -> StrategySettings:
    """Return the settings of the user's class with the traits that they need. Raises as `load` does."""
    strategy = _custom(settings)
    if settings.traits is None:
        return settings.model_copy(update={"traits": _traits_to_declare(settings.name, strategy)})
    _check_traits(settings, strategy)
    return settings


def import_class(reference: str) -> type:
    """Import ``module:Class``, without calling it. Raises as `load` does."""
    module, _, attribute = reference.partition(":")
    try:
        kind: Any = import_module(module)
    except ModuleNotFoundError as error:
        remedy = "correct the name, install it, or put it beside the manifest for `fedjob run` and `fedjob submit`"
        raise _refusal(reference, f"there is no module {error.name}; {remedy}") from error
    except (Exception, SystemExit) as error:
        raise _refusal(reference, f"importing {module} failed: {located(error, [module])}") from error
    for part in attribute.split("."):
        kind = getattr(kind, part, None)
    if not isinstance(kind, type):
        raise _refusal(reference, f"{module} has no class {attribute}; correct the name")
    if not issubclass(kind, Algorithm | MeanStrategy | RobustStrategy):
        raise _refusal(reference, f"{attribute} must extend Algorithm, Analysis, MeanStrategy or RobustStrategy")
    if issubclass(kind, implementation("FedProx")):
        raise _refusal(reference, "clients get mu only with the name FedProx; use that, or extend FedAvg")
    return kind


def _refusal(name: str, problem: str) -> Refusal:
    return Refusal(ErrorCode.BAD_REQUEST, f"strategy {name}: {problem}")


def _traits_to_declare(name: str, strategy: Strategy | Algorithm) -> Traits | None:
    """Return the traits that a manifest has to declare, or ``None`` if it needs none.

    It needs none for plain averaging, the default. Nor does it for a strategy from an entry point, since manifests of
    earlier releases name those without traits.
    """
    traits = as_algorithm(strategy).traits
    if traits == AVERAGING:
        return None
    is_entry_point = not module_of(name)
    if is_entry_point and not isinstance(strategy, Algorithm):
        return None
    return traits


def _check_traits(settings: StrategySettings, strategy: Strategy | Algorithm) -> None:
    traits = as_algorithm(strategy).traits
    if settings.traits not in (traits, _traits_to_declare(settings.name, strategy)):
        problem = "declares other traits than the class has" if settings.traits else "does not declare its traits"
        raise _refusal(settings.name, f"the manifest {problem}; write below spec.strategy: `{traits_line(traits)}`")


def _built_in(settings: StrategySettings) -> Strategy | Algorithm:
    try:
        parameters_json = json.dumps(settings.parameters)
    except (TypeError, ValueError):  # YAML has further types, such as dates
        return _create_built_in(settings.name, settings.parameters)
    return copy(_prototype(settings.name, parameters_json))


@lru_cache(maxsize=4)  # each round has the same parameters, and checking a formula takes milliseconds
def _prototype(name: str, parameters_json: str) -> Strategy | Algorithm:
    """Return a built-in algorithm with checked parameters. Use only copies, so that it stays as it was created."""
    return _create_built_in(name, json.loads(parameters_json))


def _create_built_in(name: str, given: Mapping[str, Any]) -> Strategy | Algorithm:
    try:
        require_built_in(name)
        parameters = STRATEGIES[name].model_validate(given)
    except MissingWorkloadError as error:
        raise _refusal(name, str(error)) from None
    except ValidationError as error:
        raise _refusal(name, field_errors(error)) from None
    stated = {field: getattr(parameters, field) for field in parameters.model_fields_set}  # without cached properties
    strategy: Strategy | Algorithm = implementation(name)(**stated)
    return strategy


def _custom(settings: StrategySettings) -> Strategy | Algorithm:
    """Create the user's class, whose errors must not stop the program."""
    name = settings.name
    parameters = deepcopy(settings.parameters)
    entry = None if module_of(name) else _entry_point(name)
    try:
        factory: Any = entry.load() if entry else import_class(name)
        strategy: Strategy | Algorithm = construct(factory, parameters)
        _check_kind(strategy)
    except Refusal:
        raise
    except ParameterError as error:
        raise _refusal(name, str(error)) from None
    except ValueError as error:
        raise _refusal(name, str(error)[:500]) from error
    except (Exception, SystemExit) as error:
        title = f"{name} ({entry.value})" if entry else name
        module = entry.module if entry else name.partition(":")[0]
        detail = located(error, [module])
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {title} cannot be created: {detail}") from error
    return strategy


def _entry_point(name: str) -> EntryPoint:
    if name not in offered():
        names = ", ".join(sorted({*STRATEGIES, *offered()}))
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {quote(name)} is not known here; available: {names}")
    return offered()[name]


def _check_kind(strategy: object) -> None:
    """Raise an exception unless an object is an algorithm or a strategy, with valid attributes for its kind."""
    if isinstance(strategy, Algorithm):
        if not isinstance(strategy.traits, Traits):
            raise TypeError(f"traits is a {type(strategy.traits).__name__}; write traits = Traits(...)")
        check_site_methods(strategy)
        return
    if isinstance(strategy, RobustStrategy):
        if not isinstance(strategy.least_updates, int):
            raise TypeError(f"least_updates is {strategy.least_updates!r}, expected an integer")
        return
    if not isinstance(strategy, MeanStrategy):
        raise TypeError(f"{type(strategy).__name__} is neither a MeanStrategy nor a RobustStrategy nor an Algorithm")
    if len(strategy.initial_state) > MAX_ARRAYS:
        raise ValueError(f"{len(strategy.initial_state)} arrays in its state, the limit is {MAX_ARRAYS}")
    wrong = [name for name in strategy.initial_state if not _ARRAY_NAME.fullmatch(name)]
    if wrong:
        raise ValueError(f"{quote(wrong[0])} in its state is not a valid name; use letters, digits, '-', '_' and '.'")
