"""Keep the import paths of earlier releases working. Every program imports this first, so it imports little."""

import functools
import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Any, Final

MOVED: Final = {
    "fedjob": "._cli.output ._errors ._cli.released",
    "fedjob.__main__": (
        "._cli.commands.options ._cli.commands.managing ._cli.commands.preparing ._cli.commands.results "
        "._cli.commands.root ._cli.commands.running ._engine.security"
    ),
    "fedjob._results.privacy": "fedjob_operator._report.privacy",  # in pickles of fedjob.Privacy
    "fedjob.child": "._local.processes ._local.http ._cli.terminal ._cli.lab ._observer",
    "fedjob.cluster": "._cli.cluster ._cluster.submission",
    "fedjob.describe": "._results.description ._cli.describe",
    "fedjob.doctor": "._cluster.doctor ._cli.cluster",
    "fedjob.engine": "._engine.listening ._cli.signals ._engine.loop",
    "fedjob.folder": "._local.folder",
    "fedjob.init": "._manifest.flower ._manifest.template ._cli.init",
    "fedjob.kubectl": "._cli.released ._cluster.client ._cluster.job ._results.source",
    "fedjob.logs": "._local.logs ._cli.logs ._cli.released",
    "fedjob.manifest": (
        "._manifest.reading fedjob_protocol.yaml_files ._errors ._manifest.writing ._manifest.overrides"
    ),
    "fedjob.models": "._cli.models ._results.models ._results.card ._results.verification",
    "fedjob.page": "._page",
    "fedjob.page.data": "._page.data",
    "fedjob.page.serve": "._page.serve ._cli.page ._local.folder",
    "fedjob.partition": "._results.partition ._cli.partition",
    "fedjob.predict": "._results.inputs ._cli.predict",
    "fedjob.progress": "._results.progress ._cli.progress ._cluster.job ._cli.watch",
    "fedjob.run": (
        "._cli.run ._manifest.checks ._local.downloads ._manifest.trial ._cli.checks ._local.folder ._local.logs "
        "._engine.preparation"
    ),
    "fedjob.server": "._engine.sessions ._engine.server ._cli.server",
    "fedjob.show": "._cli.tables ._manifest.fields",
    "fedjob.tracking": "._results.tracking",
    "fedjob_aggregator.aggregation.accumulator": "fedjob_protocol.accumulator",
    "fedjob_aggregator.aggregation.clipping": "fedjob_protocol.clipping",
    "fedjob_aggregator.aggregation.elements": "fedjob_protocol.algorithms._tensors",
    "fedjob_aggregator.aggregation.folding": (
        "._released .aggregation.spooling .aggregation.elements .aggregation.next_model fedjob_protocol.clipping"
    ),
    "fedjob_aggregator.aggregation.next_model": "._released",
    "fedjob_aggregator.aggregation.spooling": "._released",
    "fedjob_aggregator.aggregation.strategy_loader": "fedjob_protocol.algorithms._loading",
    "fedjob_aggregator.aggregation.summing": "._released",
    "fedjob_aggregator.http.forwarding": ".http.proxy",
    "fedjob_aggregator.registrations": ".members.registry .members.groups .members.relay",
    "fedjob_aggregator.service": ".service.rounds",
    "fedjob_aggregator.storage.checkpoints": "fedjob_protocol.stored .storage.round_log .storage.failure_log",
    "fedjob_client.app": "._released.runners",
    "fedjob_client.cuda.driver": ".gpu",
    "fedjob_client.data.registry": ".checks.shares",
    "fedjob_client.data.table": ".data.csv_table .data.reading.limits",
    "fedjob_client.evaluations": ".tasks.evaluations ._released.runners .program._steps",
    "fedjob_client.flower": (
        ".flower.takeover .flower.strategies .flower.manifest .flower.settings .flower.replies .flower.client_app "
        ".flower.__main__"
    ),
    "fedjob_client.host.attributes": "._lifecycle.attributes",
    "fedjob_client.host.fingerprints": "._lifecycle.fingerprints",
    "fedjob_client.host.generators": "._lifecycle.generators",
    "fedjob_client.host.keeper": "._lifecycle._released ._lifecycle.profile",
    "fedjob_client.host.outbox": ".tasks._delivery.outbox",
    "fedjob_client.host.partial_sum": ".tasks._delivery.partial_sum",
    "fedjob_client.host.pickling": "._lifecycle.pickling",
    "fedjob_client.host.routes": "._released.host_routes .program.routes .program._probe_routes",
    "fedjob_client.host.runner": "._released.runners .tasks._runner .tasks._delivery.uploads",
    "fedjob_client.host.service": "._released.runners",
    "fedjob_client.host.spare": "._lifecycle._released",
    "fedjob_client.host.state_files": "._lifecycle.state_files",
    "fedjob_client.host.turns": ".tasks._turns",
    "fedjob_client.lab": ".program.lab",
    "fedjob_client.metrics": ".tasks.metrics",
    "fedjob_client.parameters": ".data.parameters",
    "fedjob_client.personal": ".local.personal",
    "fedjob_client.pictures": ".data.pictures",
    "fedjob_client.program.command": ".command",
    "fedjob_client.program.routes": (
        ".program._released_routes .program._probe_routes .program._simple_routes .program._predictions"
    ),
    "fedjob_client.program.service": "._released.runners",
    "fedjob_client.registration": ".program.registration",
    "fedjob_client.routes": ".program.routes",
    "fedjob_client.secure.job": "._released.runners",
    "fedjob_client.secure.routes": "._released.runners .program._released_routes .program.routes",
    "fedjob_client.secure.service": "._released.runners",
    "fedjob_client.secure.statistics": "._released.runners",
    "fedjob_client.secure.training": "._released.runners",
    "fedjob_client.service": ".program.service",
    "fedjob_client.tables.derivatives": ".tables._released",
    "fedjob_client.tables.rehearsal": ".checks._rehearsal",
    "fedjob_client.task_machine": ".tasks.machine",
    "fedjob_client.task_runner": "._released.runners",
    "fedjob_client.tasks.evaluations": "._released.runners .program._steps",
    "fedjob_client.tasks.runner": "._released.runners",
    "fedjob_client.tasks.trainer_thread": "._lifecycle.loaded",
    "fedjob_client.tasks.transfer": ".tasks._connection .tasks._responses .tasks._session ._released.runners",
    "fedjob_client.training": ".local.training",
    "fedjob_client.transfer": (
        ".tasks.transfer .local.encoding .local.model_files .tasks._connection .tasks._responses .tasks._session"
    ),
    "fedjob_client.trial": ".checks.trial",
    "fedjob_client.worker": ".tasks.trainer_thread",
    "fedjob_operator.adapters.kube.documents": ".adapters.kube.pod_view .adapters.kube.nesting .adapters.kube.errors",
    "fedjob_operator.adapters.kube.pods": ".adapters.kube.pod_cache .adapters.kube.hold_ups",
    "fedjob_operator.build.pods": ".build.merging .build.claims .build.services .build.queues",
    "fedjob_operator.core.actions": "._released_steps",
    "fedjob_operator.core.context": ".core.inventory .core.clients",
    "fedjob_operator.core.decide": ".core.acceptance",
    "fedjob_operator.core.evaluation": (
        ".core.divergence .core.adoption .core.stopping ._released_steps fedjob_protocol.algorithms._evaluation"
    ),
    "fedjob_operator.core.hosts": "._released_steps",
    "fedjob_operator.core.observed": "._released_steps",
    "fedjob_operator.core.pods": ".core.gpus .core.replacements",
    "fedjob_operator.core.secure_totals": "._released_steps",
    "fedjob_operator.reconcile": ".performer",
    "fedjob_protocol.tables.fit": "._models",
}
"""For each released module, the modules that now hold its names. A leading dot stands for its package."""


class _Finder:
    """Finds the modules in `MOVED`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in MOVED:
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and spec.origin is not None:
            spec.loader = _Reduced(name, spec.origin)
            return spec
        is_package = any(other.startswith(f"{name}.") for other in MOVED)
        return ModuleSpec(name, _Removed(), is_package=is_package)  # type: ignore[arg-type]


class _Reduced(SourceFileLoader):
    """Loads a module that has given some of its names to others."""

    def exec_module(self, module: ModuleType) -> None:  # type: ignore[explicit-override]
        super().exec_module(module)
        _forward(module)


class _Doctor(ModuleType):
    """``fedjob.doctor`` is a module in 0.1.0 and a function since; importing the module hides the function."""

    def __call__(self, **where: Any) -> Any:
        return importlib.import_module("fedjob._api.functions").doctor(**where)


class _Removed:
    """Stands in for a module that has no file."""

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        return _Doctor(spec.name) if spec.name == "fedjob.doctor" else None

    def exec_module(self, module: ModuleType) -> None:
        first, *others = _successors(module.__name__)
        if others or hasattr(module, "__path__"):
            _forward(module)
        else:  # the same object, so that assignments to it take effect
            sys.modules[module.__name__] = importlib.import_module(first)

    def get_code(self, name: str) -> CodeType | None:
        """Return the code for ``python -m``."""
        spec = find_spec(_successors(name)[0])
        return spec.loader.get_code(spec.name) if spec and isinstance(spec.loader, SourceFileLoader) else None


def _successors(name: str) -> list[str]:
    return [name.partition(".")[0] + each if each.startswith(".") else each for each in MOVED[name].split()]


def _forward(module: ModuleType) -> None:
    vars(module).setdefault("__getattr__", lambda attribute: moved(module.__name__, attribute))


def moved(name: str, attribute: str) -> Any:
    """Return an attribute that the module ``name`` had in a release."""
    if f"{name}.{attribute}" in MOVED:
        return importlib.import_module(f"{name}.{attribute}")
    # `from package import module` tries the attribute first, and must not import the successors for that.
    is_submodule = PathFinder.find_spec(attribute, vars(sys.modules[name]).get("__path__", []))
    if not attribute.startswith("_") and not is_submodule:
        for successor in map(importlib.import_module, _successors(name)):
            if attribute in vars(successor):
                return _with_old_arguments(vars(successor)[attribute])
    raise AttributeError(f"module {name!r} has no attribute {attribute!r}")


def _with_old_arguments(value: Any) -> Any:
    """Let a function take ``cluster`` under its released name."""
    code = getattr(value, "__code__", None)
    if code is None or "cluster" not in code.co_varnames[: code.co_argcount]:
        return value

    @functools.wraps(value)
    def call(*arguments: Any, **named: Any) -> Any:
        return value(*arguments, **{"cluster" if name == "kubectl" else name: each for name, each in named.items()})

    return call


def install() -> None:
    """Make the old names importable in this process."""
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
