"""State the weighting of updates in a drafted manifest whose privacy settings need one."""

from contextlib import suppress
from typing import Any

from fedjob._errors import ManifestError
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob_operator._validation.privacy import lacks_weighting
from fedjob_protocol._registry.builtin import STRATEGIES


def with_weighting(document: dict[str, Any]) -> dict[str, Any]:
    """Return a draft that states the safe weighting, if it needs one and the user has not chosen."""
    with suppress(ManifestError):  # the caller reports it
        spec = check_document(document).spec
        if lacks_weighting(spec) and spec.strategy.name in STRATEGIES:  # a user's algorithm may not train
            return apply_overrides(document, ["spec.strategy.weighting=Uniform"])
    return document
