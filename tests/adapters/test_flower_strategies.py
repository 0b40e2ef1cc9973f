"""Flower's own strategies: the aggregator makes their models, and each of their options has a known fate."""

import inspect
import pkgutil
from importlib import import_module

import numpy as np
import pytest
from flwr.app import ArrayRecord, Message, MetricRecord, RecordDict
from flwr.client import NumPyClient
from flwr.clientapp import ClientApp
from flwr.common import ndarrays_to_parameters
from flwr.server import ServerAppComponents, ServerConfig
from flwr.server import strategy as legacy
from flwr.serverapp import ServerApp
from flwr.serverapp import strategy as modern

from fedjob_client.errors import TrainerError
from fedjob_client.flower._strategies import LEGACY_NAMES, NEAREST, translate
from fedjob_client.flower._takeover import Start
from fedjob_operator._api.resolve import weight_limit
from fedjob_operator._api.spec import Strategy
from fedjob_protocol._numerics.tensors import decode
from tests.adapters.flower_grid import run_apps, subclasses
from tests.unit.aggregator.harness import running

MODEL = [np.linspace(-1, 1, 12, dtype=np.float32).reshape(3, 4), np.array([0.5, -0.25], np.float32)]
EXAMPLES = (10, 30, 5, 9800, 70, 20, 45)
ROUNDS = 4
CASES = [
    (api, name, options)
    for api in (modern, legacy)
    for name, options in [
        ("FedAvg", {}),
        ("FedProx", {"proximal_mu": 0.1}),
        ("FedAvgM", {}),
        ("FedAvgM", {"server_learning_rate": 0.7, "server_momentum": np.float32(0.75)}),
        ("FedAdam", {}),
        ("FedAdam", {"eta": 0.05, "eta_l": 3.0, "beta_1": 0.5, "beta_2": 0.9, "tau": 0.1}),
        ("FedYogi", {}),
        ("FedYogi", {"eta": 0.05, "beta_1": 0.5, "beta_2": 0.6, "tau": 0.1}),
        ("FedAdagrad", {}),
        ("FedAdagrad", {"eta": 0.05, "tau": 0.1}),
        ("FedMedian", {}),
        ("FedTrimmedAvg", {}),
        ("FedTrimmedAvg", {"beta": 0.1}),
    ]
] + [
    (modern, "Krum", {"num_malicious_nodes": 2}),
    (modern, "MultiKrum", {"num_malicious_nodes": 1, "num_nodes_to_select": 3}),
    (modern, "MultiKrum", {"num_malicious_nodes": 2, "num_nodes_to_select": 9}),
    (legacy, "Krum", {"num_malicious_clients": 2}),
    (legacy, "Krum", {"num_malicious_clients": 2, "num_clients_to_keep": 6}),
    (legacy, "FedAvg", {"inplace": False}),
    (legacy, "FedOpt", {"eta": 0.5}),
    (legacy, "FaultTolerantFedAvg", {}),
]
each_strategy = pytest.mark.parametrize(
    ("api", "name", "options"), CASES, ids=lambda value: getattr(value, "__name__", None)
)


def started(strategy, **changes):
    given = {"arrays": ArrayRecord(MODEL), "rounds": ROUNDS, "train_config": {}, "evaluate_config": {}}
    return Start(strategy=strategy, **{**given, "evaluate_fn": None, **changes})


def make(kind, options):
    if issubclass(kind, legacy.Strategy):
        options = options | {"initial_parameters": ndarrays_to_parameters(MODEL)}
        options |= {"on_fit_config_fn": lambda number: {"server-round": number}}
    return kind(fraction_evaluate=0.0, **options)


def trained(arrays, client, number):
    source = np.random.default_rng((client, number))
    return [(0.9 * array + source.normal(3.0 * (client == 1), 0.2, array.shape)).astype(np.float32) for array in arrays]


class Client(NumPyClient):
    def __init__(self, context):
        self.index = context.node_config["partition-id"]

    def fit(self, parameters, config):
        return trained(parameters, self.index, config["server-round"]), EXAMPLES[self.index], {}


def in_flower(strategy):
    if isinstance(strategy, legacy.Strategy):
        server = ServerApp(server_fn=lambda _: ServerAppComponents(strategy=strategy, config=ServerConfig(ROUNDS)))
        return run_apps(server, ClientApp(lambda context: Client(context).to_client()), len(EXAMPLES)).arrays

    def client(message, context):
        arrays, count, _ = Client(context).fit(message.content["arrays"].to_numpy_ndarrays(), message.content["config"])
        content = {"arrays": ArrayRecord(arrays), "metrics": MetricRecord({"num-examples": count})}
        return Message(RecordDict(content), reply_to=message)

    return run_apps(lambda grid, _: strategy.start(grid, ArrayRecord(MODEL), ROUNDS), client, len(EXAMPLES)).arrays


@each_strategy
async def test_the_aggregator_makes_flowers_model(api, name, options, tmp_path):
    strategy = make(getattr(api, name), options)
    translation = translate(started(strategy), len(EXAMPLES), substitute=False)
    assert (translation.warnings, translation.is_custom) == ([], False)
    spec = Strategy.model_validate(translation.strategy)
    settings = {
        "strategy": {"name": spec.name, "parameters": dict(spec.parameters)},
        "maxWeight": weight_limit(spec, EXAMPLES),
        "minReports": len(EXAMPLES),
    }
    model = dict(zip("01", MODEL, strict=True))
    async with running(tmp_path) as aggregator:
        await aggregator.initialise(model)
        for number in range(1, ROUNDS + 1):
            replies = [trained(model.values(), client, number) for client in range(len(EXAMPLES))]
            updates = [{key: reply[int(key)] - model[key] for key in model} for reply in replies]
            await aggregator.commit(number, updates, examples=EXAMPLES, **settings)
            model = decode(await aggregator.get("/v1/models/latest"))[0]
    expected = in_flower(strategy)
    for key, array in model.items():
        np.testing.assert_allclose(array, expected[key], rtol=0, atol=1e-6)


@each_strategy
def test_a_subclass_that_changes_nothing_passes_the_probe(api, name, options):
    kind = getattr(api, name)
    own = type("Own", (kind,), {"__module__": __name__})
    plain, probed = (translate(started(make(each, options), rounds=12), 7, substitute=False) for each in (kind, own))
    assert (probed.strategy, probed.warnings, probed.is_custom) == (plain.strategy, [], True)


@pytest.mark.parametrize(
    ("strategy", "message"),
    [
        (modern.Krum(num_malicious_nodes=3), "num_malicious_nodes=3 is robust only with 9 or more .* but 7 clients"),
        (legacy.Krum(num_malicious_clients=1, fraction_fit=0.5), "num_malicious_clients=1 .* but 3 clients"),
        (legacy.Krum(num_clients_to_keep=9), "num_clients_to_keep=9, but 7 clients train"),
        (modern.FedAdam(tau=0.0), "tau=0.0: input should be greater than 0"),
        (modern.FedAvgM(server_momentum=1.0), "server_momentum=1.0: input should be less than 1"),
    ],
)
def test_values_without_a_counterpart_are_refused_by_flowers_names(strategy, message):
    with pytest.raises(TrainerError, match=message):
        translate(started(strategy), 7, substitute=False)


PRIVATE = [
    f"DifferentialPrivacy{side}Side{how}Clipping" for side in ("Client", "Server") for how in ("Fixed", "Adaptive")
]
REFUSALS = {
    **dict.fromkeys([*PRIVATE, "DPFedAvgFixed", "DPFedAvgAdaptive"], "central differential privacy"),
    **dict.fromkeys(["FedXgbBagging", "FedXgbCyclic", "FedXgbNnAvg"], "boosted trees"),
    "Bulyan": "Bulyan's robust aggregation",
    "QFedAvg": "q-FedAvg",
    "FedAvgAndroid": "Android",
}
OPTIONS = {
    "chooses the clients": "fraction_train fraction_fit fraction_evaluate min_train_nodes min_evaluate_nodes "
    "min_available_nodes min_fit_clients min_evaluate_clients min_available_clients",
    "shapes the messages": "arrayrecord_key configrecord_key on_fit_config_fn on_evaluate_config_fn initial_parameters",
    "makes metrics": "train_metrics_aggr_fn evaluate_metrics_aggr_fn fit_metrics_aggregation_fn "
    "evaluate_metrics_aggregation_fn evaluate_fn",
    "names the weight": "weighted_by_key",
    "concerns rounds with failures, which a job repeats": "accept_failures min_completion_rate_fit "
    "min_completion_rate_evaluate",
    "has no effect on the model in Flower": "eta_l inplace",
}
"""Options besides those that `NEAREST` translates."""


def flowers_strategies():
    for api in (modern, legacy):
        for module in pkgutil.iter_modules(api.__path__, f"{api.__name__}."):
            import_module(module.name)
    kinds = subclasses(modern.Strategy) | subclasses(legacy.Strategy)
    return sorted(
        (kind for kind in kinds if kind.__module__.startswith("flwr.") and not inspect.isabstract(kind)), key=str
    )


@pytest.mark.parametrize("kind", flowers_strategies(), ids=lambda kind: f"{kind.__module__}.{kind.__name__}")
def test_each_strategy_and_option_of_flower_is_classified(kind):
    name, options = kind.__name__, inspect.signature(kind).parameters
    assert name in NEAREST.keys() ^ REFUSALS.keys(), "translate or refuse the new strategy"
    is_legacy = issubclass(kind, legacy.Strategy)
    if name in NEAREST:
        like = {"FedOpt": "FedAdam", "Krum": "MultiKrum"}.get(name, name)  # FedOpt ignores its options
        translated = {LEGACY_NAMES.get(option, option) if is_legacy else option for option in NEAREST[like][1].values()}
        assert options.keys() - translated - set(" ".join(OPTIONS.values()).split()) == set()
        return
    values = {"strategy": (legacy if is_legacy else modern).FedAvg(), "num_sampled_clients": 7}
    values |= {"num_malicious_nodes": 1, "num_malicious_clients": 1}
    values |= dict.fromkeys(["noise_multiplier", "clipping_norm", "clip_norm", "client_learning_rate"], 0.1)
    strategy = kind(**{option: value for option, value in values.items() if option in options})
    with pytest.raises(TrainerError, match=f"strategy {name} .*{REFUSALS[name]}.* Instead, "):
        translate(started(strategy), 7, substitute=False, live=True)


def test_each_argument_of_start_is_known():
    known = "self grid initial_arrays num_rounds timeout train_config evaluate_config evaluate_fn"
    assert " ".join(inspect.signature(modern.Strategy.start).parameters) == known
