"""Fill in ``spec.strategy.traits`` for an algorithm of the user's, before its job is validated, run or submitted.

The traits are in the manifest so that the operator never runs the user's code; aggregator and clients check them
against the class. A child process, the *probe*, imports the class, since this process may run the operator.
"""

from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from fedjob._errors import ManifestError
from fedjob._local.code import Code
from fedjob._local.processes import run_module
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import strategy_settings
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.references import NOT_INSTALLED, module_of
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.declaration import ENTRY_POINTS

PROBE: Final = "fedjob_protocol._steps.probe"


def with_traits(job: FederatedJob, code: Code, home: Path) -> FederatedJob:
    """Return a job with the traits of its algorithm; raise `ManifestError` if that cannot be created here."""
    job, problems = probed(job, code, home)
    if problems:
        raise ManifestError(problems)
    return job


def probed(job: FederatedJob, code: Code, home: Path) -> tuple[FederatedJob, list[Problem]]:
    """Return a job with its traits. If the class may work only in a cluster's images, return a problem beside it.

    Raises:
        ManifestError: If the class, its parameters or the declared traits are wrong.
    """
    name = job.spec.strategy.name
    if name in STRATEGIES:  # the traits of built-in algorithms are known
        return job, []
    names_module = bool(module_of(name))  # as in "my_module:MyAlgorithm"; otherwise a package may register the name
    if not names_module and not entry_points(group=ENTRY_POINTS, name=name):
        return job, []
    settings = strategy_settings(job.spec).model_dump_json(by_alias=True)
    with code.import_path() as path:
        probe = run_module(PROBE, path, folder=home, task=f"importing {name}", text=settings)
    # The probe's last line on standard error is either the settings with their traits, or an error message.
    try:
        traits = StrategySettings.model_validate_json(probe.stderr).traits
    except ValidationError:
        problems = [Problem("spec.strategy", probe.stderr.removeprefix("strategy "))]
        if probe.returncode == NOT_INSTALLED or not names_module:  # an image may have another version of a package
            return job, problems
        raise ManifestError(problems) from None
    strategy = job.spec.strategy.model_copy(update={"traits": traits})
    spec = job.spec.model_copy(update={"strategy": strategy})
    return job.model_copy(update={"spec": spec}), []
