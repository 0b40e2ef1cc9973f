"""The analysis that a researcher asks for in a project: the few settings of a job that are theirs to choose.

It is not a manifest. The coordinator's machine or cluster runs it without asking anyone, so it has no place for a path,
an image, a template, a URL or code. The data, the sites and secure aggregation follow from the project.
"""

from typing import Annotated, Final, Self

from pydantic import Field, model_validator

from fedjob_protocol._federation.names import Label
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, STRATEGIES
from fedjob_protocol._registry.model_traits import DEFAULT_STRATEGY, model_traits
from fedjob_protocol._registry.workloads import MissingWorkloadError, is_installed, workloads_of
from fedjob_protocol._tables.summary import MAX_COLUMNS, TABLE
from fedjob_protocol.wire import FreeForm, Identifier, Message, Whole

MAX_ROUNDS: Final = 1000
TABLE_CHOICES: Final = (
    "label",
    "positive",
    "classes",
    "classWeights",
    "heldOut",
    "missing",
    "ignore",
    "categorical",
    "numeric",
    "reference",
)
"""The parameters of a table that say how its columns are used. All others say how a site's file is read."""


class BuiltInChoice(Message):
    """A built-in model or strategy."""

    name: Identifier
    parameters: FreeForm = Field(default={})


class RequestedAnalysis(Message):
    """One analysis of a table by a *workload*, a kind of job that needs no code. Unknown fields are refused."""

    name: Label | None = None
    """The beginning of the job's name. Default: the project's name."""
    model: BuiltInChoice
    strategy: BuiltInChoice = BuiltInChoice(name=DEFAULT_STRATEGY)
    table: FreeForm = Field(default={})
    """``data.parameters``, as far as they are among `TABLE_CHOICES`."""
    columns: tuple[DeclaredColumn, ...] = Field(default=(), max_length=MAX_COLUMNS)
    """``privacy.columns``."""
    rounds: Annotated[int, Whole(1, MAX_ROUNDS)]
    patience_rounds: Annotated[int, Whole(1, MAX_ROUNDS)] | None = None
    """Stop when the held-out loss has not fallen for this many rounds."""

    @property
    def workload(self) -> str:
        """The name under which a project allows this kind of analysis."""
        return workloads_of(self.model.name, self.strategy.name)[0]

    @model_validator(mode="after")
    def _is_closed(self) -> Self:
        model = self.model.name
        strategy = self.strategy.name
        is_built_in = model in MODELS and strategy in STRATEGIES
        reads_table = model_traits(model).data_set in (None, TABLE)  # other models are loaded from a path or a URL
        if not is_built_in or not reads_table or len(workloads_of(model, strategy)) != 1:
            raise ValueError(f"the model {model} with {strategy} cannot be requested in a project; give a formula")
        if others := sorted(self.table.keys() - set(TABLE_CHOICES)):
            raise ValueError(f"{others[0]!r} cannot be set in a project, whose sites have read their tables; omit it")
        if not is_installed(self.workload):
            raise ValueError(str(MissingWorkloadError(self.workload)))
        MODELS[model].model_validate(self.model.parameters)
        STRATEGIES[strategy].model_validate(self.strategy.parameters)
        DATA_SETS[TABLE].model_validate(self.table)
        return self
