"""Name the optional figures of a study, for `Clearance.withheld` and for those that a site withholds by itself.

In a project, the sites decide together on each of these figures; elsewhere one site's objection is enough. A figure
then covers the rows of all sites, or none. If only one site left it out, the difference to another total would be that
site's part.
"""

import json
from typing import Final

from fedjob_protocol._tables.clearance import Clearance
from fedjob_workloads._tables.formula.tree import Node

MODEL: Final = "model"
"""All figures of a further model that has too few patients."""
ELIGIBLE: Final = "eligible"
"""The number of rows in the subset, complete or not."""
GROUPS: Final = "groups"
"""All sums within the levels of ``by``. Their numbers of rows are the `overall` figure of that variable."""
CURVES_BY_GROUP: Final = "curves by group"
"""The survival curves of the levels of ``by``, and the tests that compare them."""
CURVES: Final = "curves"
"""All sums by time, in a model that needs none itself."""
CAUSE: Final = "the project withholds figures that could single out a few patients, alone or with its earlier analyses"
SITE_CAUSE: Final = "a site has too few rows in some cell (statistics.allowSmallGroups)"


def cause(clearance: Clearance | None) -> str:
    """Return why a figure is withheld, for a note that names no site."""
    return CAUSE if clearance else SITE_CAUSE


def overall(variable: Node) -> str:
    """Name a variable's known rows, its sums and the rows of its levels, in survey, census and Table 1."""
    return f"overall {variable.key}"


def by_group(variable: Node) -> str:
    """Name the same figures within each level of ``by``. They are also withheld if the overall ones are."""
    return f"by group {variable.key}"


def gaps(variable: Node) -> str:
    """Name the number of eligible rows that lack a variable of the model."""
    return f"gaps {variable.key}"


def of_model(model: str, figure: str = MODEL) -> str:
    """Name a figure of one of a job's models. The main model has an empty name."""
    return f"{json.dumps(model)} {figure}" if model else figure


def for_model(clearance: Clearance | None, model: str) -> Clearance | None:
    """Return a job's clearance as one of its models sees it."""
    if clearance is None or not model:
        return clearance
    prefix = of_model(model, "")
    figures = tuple(name.removeprefix(prefix) for name in clearance.withheld if name.startswith(prefix))
    return clearance.model_copy(update={"withheld": figures})


def refusal_of(clearance: Clearance | None) -> str | None:
    """Return why the sites send nothing for a model, given its own clearance; ``None`` if they accept it."""
    if clearance is None or MODEL not in clearance.withheld:
        return None
    return "it has no patients, or too few for the project's rules; widen its subset, or use fewer terms"
