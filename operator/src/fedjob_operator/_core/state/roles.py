"""The roles of pods, apart from the observations so that the checks of a manifest need not import those."""

from enum import StrEnum


class PodRole(StrEnum):
    """Roles of pods."""

    AGGREGATOR = "aggregator"
    CLIENT = "client"
    EVALUATOR = "evaluator"
