"""Recognise requests for three methods that studies do not have, and name the nearest thing that works.

People ask with the words of R or Stata: as a setting (``caliper=0.2``), as its value (``model="glmer"``), or as a
function in the formula (``frailty(id)``). "Unknown argument" would send them looking for the right spelling.
"""

import re
from collections.abc import Mapping
from typing import Final

IMPUTATION: Final = (
    "multiple imputation is not supported, and each model uses its complete rows; compare it with a further model "
    'without the incomplete column, or keep the missing values as a level, as in ifelse(is.na(stage), "unknown", stage)'
)
MATCHING: Final = (
    "matching is not supported, since pairs across sites would need single patients' values; weight the rows instead, "
    'with propensity="treat ~ age + sex" and estimand="ATT", or "ATO" in place of a caliper'
)
RANDOM_EFFECTS: Final = (
    "random effects of patients are not supported, and the only random effect is (1 | .site); for several rows of a "
    "patient, use cluster(id), which gives population-average effects as a GEE with independent rows does"
)
_WORDS: Final = {
    IMPUTATION: re.compile(r".*imput.*|m|mi|mice|amelia|pmm|multiple"),
    MATCHING: re.compile(r"(ps|propensity(score)?|exact|full)?match.*|psm|call?iper|nearest.*"),
    RANDOM_EFFECTS: re.compile(
        r"random((effect|intercept|slope)s?)?|re|reformula|mixed.*|multilevel|g?lmer?(nb|4)?|g?lmm(tmb)?|coxme|melogit"
        r"|frailty.*|gee(glm)?|corstr"
    ),
}
_CHOICES: Final = ("model", "method", "missing", "naaction", "estimand", "propensity", "family")
"""The settings whose value may name a method."""


def refusal_of_word(word: str) -> str | None:
    """Return the refusal of the method that a word asks for, if it is one of the three."""
    return next((refusal for refusal, words in _WORDS.items() if words.fullmatch(_letters(word))), None)


def refusal_of_settings(settings: Mapping[str, object]) -> str | None:
    """Return the refusal of the first setting of a study that asks for such a method."""
    for name, value in settings.items():
        refusal = refusal_of_word(str(name))
        if _letters(str(name)) in _CHOICES and isinstance(value, str) and "~" not in value:
            refusal = refusal_of_word(value)
        if refusal:
            return f"{name!s:.60}: {refusal}"
    return None


def _letters(word: str) -> str:
    return re.sub(r"[-_. ]", "", word[:60].lower())
