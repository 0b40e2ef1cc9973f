"""Decide whether a client may evaluate. Metrics get no noise."""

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
    demand = record_demand(config)
    if demand and Allowance.EXACT_EVALUATION not in demand.rule.allow:
        raise RefusedError(
            f"{RULE}: metrics of the held-out rows of {demand.data} have no noise; use an evaluator, or ask the site "
            "for allow: [ExactEvaluation]"
        )


def _tests_on_training_rows(data: DataConfig) -> bool:
    given = data.parameters
    if (test := given.get("testPath", given.get("test_path"))) is not None:
        return data.path is not None and Path(str(test)).resolve() == Path(data.path).resolve()
    return data.name == TABLE and float(str(given.get("heldOut", given.get("held_out", 1)))) == 0
