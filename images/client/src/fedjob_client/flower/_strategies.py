"""Translate the strategy of a Flower app to one of fedjob that makes the same models, or refuse it.

A job aggregates by itself, so both ``fedjob run DIR`` and ``fedjob init --flower`` need this. Flower's own strategies
are looked up in `NEAREST`. Subclasses, wrappers, custom servers and unknown strategies are *probed*: they run on
synthetic replies, and their models are compared with those of some candidates.

An app's *parts* are its strategy, its server if it uses the legacy API, and all wrapped strategies.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from flwr.app import ArrayRecord
from flwr.server import Server
from flwr.server.strategy import Strategy as LegacyStrategy
from flwr.serverapp.strategy import Strategy
from pydantic import ValidationError

from fedjob_client.errors import TrainerError
from fedjob_client.flower._probe import FOR_LOOPS, FOR_NOISE, FOR_OUTLIERS, FOR_RULES, Different, Probe, Same, Unknown
from fedjob_client.flower._takeover import Start
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol.declaration import ComparingParameters

_ADAPTIVE: Final = {"serverLearningRate": "eta", "beta1": "beta_1", "tau": "tau"}
NEAREST: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "FedAvg": ("FedAvg", {}),
    "FaultTolerantFedAvg": ("FedAvg", {}),
    "FedOpt": ("FedAvg", {}),  # the base of the optimizers only averages
    "FedProx": ("FedProx", {"mu": "proximal_mu"}),
    "FedAvgM": ("FedAvgM", {"serverLearningRate": "server_learning_rate", "momentum": "server_momentum"}),
    "FedAdam": ("FedAdam", {**_ADAPTIVE, "beta2": "beta_2"}),
    "FedYogi": ("FedYogi", {**_ADAPTIVE, "beta2": "beta_2"}),
    "FedAdagrad": ("FedAdagrad", _ADAPTIVE),
    "FedMedian": ("Median", {}),
    "FedTrimmedAvg": ("TrimmedMean", {"trimFraction": "beta"}),
    "Krum": ("Krum", {"byzantine": "num_malicious_nodes"}),
    "MultiKrum": ("MultiKrum", {"byzantine": "num_malicious_nodes", "select": "num_nodes_to_select"}),
}
"""For each of Flower's strategies: the name of ours, and for each of our parameters, Flower's attribute."""
LEGACY_NAMES: Final = {
    "num_malicious_nodes": "num_malicious_clients",
    "num_nodes_to_select": "num_clients_to_keep",
    "fraction_train": "fraction_fit",
    "min_train_nodes": "min_fit_clients",
}
_PRIVACY: Final = Different("uses central differential privacy (clipping, and noise on the server)", FOR_NOISE)
REFUSED: Final = {
    "DifferentialPrivacy": _PRIVACY,
    "DPFedAvg": _PRIVACY,
    "FedXgb": Different(
        "combines boosted trees",
        "build trees on the same tables with `fedjob init --table FILE --label COLUMN --model trees`, or run this app "
        "with Flower",
    ),
}
"""Strategies without a substitute, by the beginning of their names: their models are protected, or not means."""
FEATURES: Final = {
    **REFUSED,
    "Bulyan": Different("uses Bulyan's robust aggregation", FOR_OUTLIERS),
    "QFedAvg": Different("weights updates by the clients' losses (q-FedAvg)", FOR_RULES),
    "FedAvgAndroid": Different("exchanges raw bytes with Android clients", "use FedAvg with clients in Python"),
}
"""Known descriptions by the beginning of a class's name. An error prefers them to the probe's own explanation."""
HANDWRITTEN: Final = ({"name": "FedAvg"}, {"name": "FedAvg", "weighting": "Uniform"}, {"name": "Median"})
"""Rules that apps write out themselves."""
STATES: Final = ("m_t", "v_t", "momentum_vector", "current_arrays")
"""Attributes of Flower's optimizers that are empty before round 1."""
NOT_RUN: Final = (
    *("start", "summary", "aggregate_train", "aggregate_fit", "aggregate_evaluate"),
    *("fit", "fit_round", "evaluate_round", "disconnect_all_clients"),
)
"""Methods of strategies and servers that the job of a manifest does not call."""
FLAG: Final = "--replace-aggregation"


@dataclass(frozen=True, slots=True, kw_only=True)
class Translation:
    """The strategy of an app, for a job."""

    strategy: dict[str, Any]
    """``spec.strategy``."""
    warnings: list[str]
    """Lines to print at the start and at the end."""
    weight_key: str
    """Metric with the weight of a reply."""
    has_state: bool
    """True if Flower's strategy keeps its momentum across calls of ``start``."""
    is_custom: bool
    """True for a custom server, or a strategy that is not exactly one in `NEAREST`."""


def translate(
    found: Start,
    clients: int,
    *,
    substitute: bool,
    live: bool = False,
    initial: Callable[[], ArrayRecord] | None = None,
) -> Translation:
    """Return the job's strategy. The app's objects, random state and files stay as they are.

    Args:
        found: Arguments of the strategy's ``start``.
        clients: Number of all clients.
        substitute: Take the nearest strategy without a probe.
        live: The caller runs the strategy with the real replies, and compares its model in each round.
        initial: Returns a client's initial model, for a server without one.

    Raises:
        TrainerError: The job would make other models than the app.
    """
    strategy = found.strategy
    parts = _parts(found)
    subject = f"strategy {type(strategy).__name__}"
    if found.server is not None and type(found.server) is not Server:
        subject += f" with server {type(found.server).__name__}"
    if refused := _feature([strategy], REFUSED):
        raise TrainerError(f"{subject} {refused.feature}; fedjob does not. Instead, {refused.remedy}")
    candidates = [*filter(None, map(_nearest, parts)), *HANDWRITTEN]
    spec: Mapping[str, Any] = candidates[0]
    weight_key = next((part.weighted_by_key for part in parts if "weighted_by_key" in vars(part)), None)
    if not weight_key:
        weight_key = "num-examples" if isinstance(strategy, Strategy) else "num_examples"
    is_custom = not _is_plain(found)
    known_difference = _feature(parts, FEATURES)
    warnings = []
    methods = ", ".join(dict.fromkeys(name for part in parts for name in _not_run(part, live=live)))
    if is_custom and substitute:
        lost = f", which {known_difference.feature}" if known_difference else ""
        unused = f"; these methods do not run: {methods}" if methods else ""
        warnings = [f"updates are aggregated by {spec['name']} in place of the app's {subject}{lost}{unused}"]
    elif is_custom:
        verdict = Probe(found, parts, candidates).judge(clients, weight_key, is_live=live, initial=initial)
        if isinstance(verdict, Same):
            spec = verdict.strategy
            weight_key = verdict.weight_key
        # An undecided probe is enough for a live strategy, whose real models are compared in each round.
        elif known_difference or isinstance(verdict, Different) or not live:
            raise _refusal(subject, known_difference or verdict, spec["name"])
        if methods and not live:
            rule = spec["name"] + (" with equal weights" if "weighting" in spec else "")
            agreement = f"the app's {subject} aggregated made-up replies of {clients} clients like {rule}"
            warnings = [
                f"{agreement}, which takes its place; these methods do not run, so they save and log nothing: {methods}"
            ]
    parameters: Any = spec.get("parameters", {})
    is_krum = "byzantine" in parameters
    is_adaptive = "tau" in parameters  # FedAdam, FedYogi or FedAdagrad
    for part in parts:
        if is_krum and _nearest(part) == spec:
            _check_krum(part, parameters, clients)
    return Translation(
        strategy=dict(spec),
        warnings=warnings,
        weight_key=weight_key,
        has_state=is_adaptive or bool(parameters.get("momentum")),
        is_custom=is_custom,
    )


def _refusal(subject: str, verdict: Different | Unknown, nearest: str) -> TrainerError:
    if isinstance(verdict, Unknown):
        problem = f"cannot be checked, since it fails on made-up replies ({verdict.reason}). Instead, {FOR_LOOPS}"
    else:
        problem = f"{verdict.feature}; this job would not. Instead, {verdict.remedy}"
    return TrainerError(f"{subject} {problem}. With {FLAG}, plain {nearest} takes its place")


def _parts(found: Start) -> list[Any]:
    """Return the strategy, the server, and all strategies that they hold, outermost first."""
    parts = [part for part in (found.strategy, found.server) if part is not None]
    for part in parts:  # the list grows, so inner strategies are searched too
        for value in vars(part).values():
            held = list(value.values()) if isinstance(value, dict) else value
            for inner in held if isinstance(held, list | tuple) else [held]:
                if isinstance(inner, Strategy | LegacyStrategy) and not any(inner is known for known in parts):
                    parts.append(inner)
    return parts


def _is_flowers(thing: object) -> bool:
    """Return whether a class or function is Flower's, or ours in its place."""
    return str(getattr(thing, "__module__", "")).startswith(("flwr.", "fedjob_client."))


def _ancestors(part: object) -> list[str]:
    return [kind.__name__ for kind in type(part).__mro__ if _is_flowers(kind)]


def _feature(parts: Sequence[object], table: Mapping[str, Different]) -> Different | None:
    """Return the first entry of a table whose key begins the name of a Flower class from which a part derives."""
    names = (name for part in parts for name in _ancestors(part))
    return next((feature for name in names for prefix, feature in table.items() if name.startswith(prefix)), None)


def _is_plain(found: Start) -> bool:
    """Return whether strategy and server are Flower's known ones, unused, and without replaced methods."""
    for part in filter(None, (found.strategy, found.server)):
        kind = type(part)
        methods = [getattr(part, name) for name in dir(kind) if "__" not in name and callable(getattr(kind, name))]
        if not all(map(_is_flowers, [kind, *methods])) or kind.__name__ not in (*NEAREST, "Server"):
            return False
        if any(name in vars(part) for name in NOT_RUN):  # an assigned function may have the name of the one it wraps
            return False
    return not any(getattr(found.strategy, name, None) for name in STATES)


def _not_run(part: object, *, live: bool) -> Iterator[str]:
    """Yield the methods that the app has overridden, and that a job would not call."""
    custom_classes = [kind for kind in type(part).__mro__ if not _is_flowers(kind)]
    for name in NOT_RUN:
        is_overridden = any(name in vars(owner) for owner in (part, *custom_classes))
        still_runs = live and name in ("summary", "aggregate_evaluate")
        if is_overridden and not still_runs:
            yield f"{type(part).__name__}.{name}"


def _option(strategy: object, name: str) -> str:
    """Return the name that an option has in the strategy's API."""
    return name if isinstance(strategy, Strategy) else LEGACY_NAMES.get(name, name)


def _nearest(strategy: object) -> dict[str, Any] | None:
    """Return ``spec.strategy`` for the nearest of Flower's classes that a strategy derives from, if there is one."""
    known = next((name for name in _ancestors(strategy) if name in NEAREST), None)
    if known is None:
        return None
    if known == "Krum" and getattr(strategy, _option(strategy, "num_nodes_to_select"), 1) > 1:
        known = "MultiKrum"
    name, attributes = NEAREST[known]
    options = {ours: _option(strategy, theirs) for ours, theirs in attributes.items()}
    if not all(hasattr(strategy, option) for option in options.values()):
        return None
    parameters = {ours: getattr(strategy, option) for ours, option in options.items()}
    for ours, value in parameters.items():
        with suppress(AttributeError, ValueError):
            parameters[ours] = value.item()  # a NumPy scalar becomes a Python number
    if "flower_arithmetic" in STRATEGIES[name].model_fields:
        parameters["flowerArithmetic"] = True
    try:
        STRATEGIES[name].model_validate(parameters)
    except ValidationError as error:
        problem = error.errors()[0]
        invalid_parameter = str(problem["loc"][0])
        option = f"{options[invalid_parameter]}={problem['input']!r}"
        raise TrainerError(f"strategy {type(strategy).__name__} has {option}: {problem['msg'].lower()}") from None
    return {"name": name, "parameters": parameters} if parameters else {"name": name}


def _check_krum(strategy: object, parameters: Mapping[str, Any], clients: int) -> None:
    """Refuse Krum with too few clients in a round. Flower accepts that, although the result is not robust."""
    fraction = getattr(strategy, _option(strategy, "fraction_train"))
    fewest = getattr(strategy, _option(strategy, "min_train_nodes"))
    count = max(int(clients * fraction), fewest)
    subject = f"strategy {type(strategy).__name__}"
    if count < (least := ComparingParameters(byzantine=parameters["byzantine"]).least_updates):
        raise TrainerError(
            f"{subject} with {_option(strategy, 'num_malicious_nodes')}={parameters['byzantine']} is robust only with "
            f"{least} or more updates in a round, but {count} clients train: use more clients, or FedMedian"
        )
    if not isinstance(strategy, Strategy) and count < parameters.get("select", 1):
        raise TrainerError(
            f"{subject} has num_clients_to_keep={parameters['select']}, but {count} clients train: keep at most {count}"
        )
