"""The facts about an algorithm from which the engine derives its rules.

The engine reads an algorithm's traits, and never its name. The manifest repeats those of a user's algorithm, so that
the operator can decide without running the user's code. Aggregator and clients check them against the class. A trait
that older programs do not know is left out of messages unless it is true.
"""

from typing import Final, Self

from pydantic import Field, StrictBool, field_validator, model_validator

from fedjob_protocol.wire import Message


class Traits(Message):
    """The properties of an algorithm. They decide how fedjob runs it, and which features it can be combined with."""

    trains: StrictBool = True
    """The algorithm calls the clients' trainers. If false, it computes sums of their tables, on the CPU. Default
    true."""
    has_site_code: StrictBool = True
    """Clients run a part of the algorithm. If false, they send a plain update and do not need the algorithm's code.
    Default true."""
    needs_all_sites: StrictBool = False
    """Every client takes part in every step. Default false."""
    stops_itself: StrictBool = False
    """The algorithm decides when it is done, and the job fails if `spec.rounds` ends before that. Default false."""
    reads_each_site: StrictBool = False
    """The algorithm reads the answers of individual sites, not only their totals. Default false."""
    keeps_memory: StrictBool = False
    """Clients keep arrays for the algorithm between rounds. Default false."""
    needs_sgd: StrictBool = False
    """The algorithm corrects or counts the steps of the local training, so the optimizer must be SGD. Default false."""
    fits_regression: StrictBool = False
    """The algorithm estimates the coefficients of the regression in `spec.model`. Default false."""
    has_queries: StrictBool | None = Field(default=None, exclude_if=lambda value: value is None)
    """Within a round, the algorithm sends queries to all sites; each query may depend on the totals of earlier ones.
    Implies `needsAllSites`. Default false."""
    grows_model: StrictBool | None = Field(default=None, exclude_if=lambda value: value is None)
    """The shapes of the model's tensors may change from round to round. Default false."""

    @field_validator("has_queries", "grows_model")
    @classmethod
    def _absent_if_false(cls, value: bool | None) -> bool | None:  # noqa: FBT001 - a validator
        return value or None

    @model_validator(mode="after")
    def _queries_reach_all_sites(self) -> Self:
        if self.has_queries:
            vars(self)["needs_all_sites"] = True  # the model is frozen, so an assignment would fail
        return self


AVERAGING: Final = Traits(has_site_code=False)
"""The traits of a strategy that needs only the mean of the updates, such as FedAvg."""
ROBUST_AVERAGING: Final = Traits(has_site_code=False, reads_each_site=True)
"""The traits of a strategy that compares single updates, such as Krum."""
