"""How a manifest names the user's code, and how it declares the traits of an algorithm.

The name is ``module:Class``; a trainer can also be a script, such as ``train.py``. The manifest has to repeat the
traits, since the operator never imports the class.
"""

import json
from typing import Final

from fedjob_protocol.algorithms._traits import Traits

ALGORITHM_VARIABLE: Final = "FEDJOB_ALGORITHM"
"""Environment variable with the only ``module:Class`` that an aggregator imports."""
PATH_VARIABLE: Final = "FEDJOB_ALGORITHM_PATH"
"""Environment variable with the folders from which that module is imported."""
NOT_INSTALLED: Final = 3
"""Exit code of the process that reads a class's traits, if a module is missing."""
SCRIPT_PATTERN: Final = r"^([A-Za-z0-9_][-A-Za-z0-9_.]*/)*[A-Za-z0-9_][-A-Za-z0-9_.]*\.py$"
"""The relative path of a script. No part begins with a dot or a dash, so it is never ``..`` or an option."""


def is_script(reference: str | None) -> bool:
    """Return whether a trainer is the path of a script, rather than ``module:Class`` or the built-in one."""
    return reference is not None and reference.endswith(".py") and ":" not in reference


def module_of(name: str) -> str | None:
    """Return the module of ``module:Class``; ``None`` for a built-in name or an entry point."""
    module, colon, _ = name.partition(":")
    return module if colon else None


def traits_line(traits: Traits) -> str:
    """Return the line of YAML that declares traits."""
    fields = traits.model_dump(by_alias=True, exclude_defaults=True)
    return "traits: " + json.dumps(fields).replace('"', "")
