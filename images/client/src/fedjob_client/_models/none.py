"""The placeholder model ``none``, for jobs whose algorithm only computes statistics of a table.

Every job needs a model and a checkpoint, so this one has a single unused tensor, and refuses to train or predict. Its
table keeps all rows and missing values, and nothing is evaluated.
"""

from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._models.model import Model, Shapes, Sums
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, Params
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.declaration import ModelTraits, built_in

NO_MODEL: Final = "model none: there is nothing to train, evaluate or predict; `fedjob report` has an analysis' results"


@built_in("none")
class NoModel(Model):
    """A placeholder for an analysis of a ``table`` that trains and evaluates nothing."""

    traits = ModelTraits(outcome=Outcome.NONE)
    dtype = np.dtype(np.float64)
    is_classifier = False

    @override
    def shapes(self, example: tuple[int, ...], classes: int | None) -> Shapes:
        return {"unused": (1,)}  # a checkpoint has at least one tensor

    @override
    def shape_error(self, params: Params, shape: tuple[int, ...]) -> str | None:
        raise SettingsError(NO_MODEL)

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        raise SettingsError(NO_MODEL)

    @override
    def score(self, params: Params, x: Array, y: Array) -> Sums:
        raise SettingsError(NO_MODEL)

    @override
    def outputs(self, params: Params, x: Array) -> Array:
        raise SettingsError(NO_MODEL)
