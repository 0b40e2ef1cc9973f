"""Look up a family of regressions by the name that manifests and stored results have."""

from typing import Final

from fedjob_protocol._registry.builtin import FAMILIES
from fedjob_protocol.declaration import ModelTraits, StudyMethod

COX: Final = "cox"
"""The family of a formula with ``Surv()``. Results store this name for the model of Fine and Gray too."""
ORDINAL: Final = "ordinal"
"""The family of a formula with ``ordered()``."""
_UNKNOWN: Final = ModelTraits(title="Regression")


def family_traits(name: str | None) -> ModelTraits:
    """Return a family's traits. An unstated or unknown family has no link and no methods."""
    return FAMILIES.get(name or "", _UNKNOWN)


def supports(name: str | None, method: StudyMethod) -> bool:
    """Return whether a family declares a method. ``None`` passes, since a guessed family is linear, logistic or Cox."""
    return name is None or method in family_traits(name).methods


def families_with(method: StudyMethod, conjunction: str) -> str:
    """List the families that declare a method, with those of survival times last."""
    names = [name for name in FAMILIES if supports(name, method)]
    *others, last = sorted(names, key=lambda name: FAMILIES[name].has_baseline_hazard)
    return f"{', '.join(others)} {conjunction} {last}"
