"""Decide whether a client may evaluate. Metrics get no noise.

In a job with differential privacy, each evaluation calls `check_evaluation` first. Exact metrics may leave a client
only for held-out rows under the unit ``Record``, and at a site that demands such privacy only with its consent.
"""

from pathlib import Path

from fedjob_client._policy.policy import Allowance
from fedjob_client._policy.records import RULE, record_demand
from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.settings import PrivacyUnit
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import ClientConfig, DataConfig


def check_evaluation(config: ClientConfig) -> None:
    """Raise `RefusedError` if a client's metrics would reveal what the job's noise hides."""
    settings = config.privacy.differential if config.privacy else None
    if settings is None:
        return
    if settings.unit is PrivacyUnit.CLIENT:
        raise RefusedError("privacy.differential: with unit Client, clients never evaluate; use an evaluator")
    if _tests_on_training_rows(config.data):
        raise RefusedError("privacy.differential: metrics of the training rows have no noise; hold some rows out")
    demand = record_demand(config)  # the site's `require.recordPrivacy` for this data set, if it has one
    if demand and Allowance.EXACT_EVALUATION not in demand.rule.allow:
        raise RefusedError(
            f"{RULE}: metrics of the held-out rows of {demand.data} have no noise; use an evaluator, or ask the site "
            "for allow: [ExactEvaluation]"
        )


def _tests_on_training_rows(data: DataConfig) -> bool:
    parameters = data.parameters  # not validated yet, so a name may have either spelling
    test_path = parameters.get("testPath", parameters.get("test_path"))
    if test_path is not None:
        return data.path is not None and Path(str(test_path)).resolve() == Path(data.path).resolve()
    held_out = parameters.get("heldOut", parameters.get("held_out", 1))  # if it is absent, some rows are held out
    return data.name == TABLE and float(str(held_out)) == 0
