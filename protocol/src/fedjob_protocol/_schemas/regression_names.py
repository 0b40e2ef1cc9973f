"""The names of the built-in regressions, which a study may name as its ``model``.

Made by `make generate` from the subclasses of the client's ``Family``: change those.
"""

from typing import Final

REGRESSION_NAMES: Final = ("cox", "linear", "logistic", "poisson")
