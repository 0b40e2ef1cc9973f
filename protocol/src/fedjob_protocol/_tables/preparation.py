"""The preparation: how every site converts the rows of its table to the inputs and outcomes of a model.

A `Feature` is a column, and a `Term` is one input: the feature ``stage`` with the levels a, b and c has the terms
``stage=b`` and ``stage=c``. The design holds the settings that all sites share.

The preparation is in the metadata of each checkpoint, so the digest covers it. It has only pooled figures and keys: the
same rows give the same bytes, however their files were saved.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Final, NamedTuple

from pydantic import Field

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import MAX_COLUMNS, NO, YES, Design, Key
from fedjob_protocol.wire import Answer, is_absent

PREPARATION_KEY: Final = "fedjob.preparation"
MAX_INPUTS: Final = 10_000
OTHER: Final = "(Other)"
"""The level of all values that are rare at every site. No real level clashes with it, since keys are in lower case."""
INTERCEPT: Final = "(intercept)"
NOT_CATEGORICAL: Final = (
    "has numbers, not categories; list it in data.parameters.categorical, or its categories in privacy.columns"
)


class Feature(Answer):
    """A column as inputs of the model: a standardised number, or an indicator for each level but the first."""

    key: Key
    levels: tuple[Key, ...] | None = None
    """``None`` for a number. A column with fewer than two gives no input."""
    usual: Key | None = None
    """The level that fills missing values."""
    mean: float = 0.0
    """Fills missing values, and is subtracted."""
    scale: float = Field(default=1.0, gt=0)


class Term(NamedTuple):
    """One input of the model."""

    feature: Feature
    level: str | None

    @property
    def name(self) -> str:
        """The key of a number, or ``column=level``."""
        return self.feature.key if self.level is None else f"{self.feature.key}={self.level}"


class Preparation(Answer):
    """Inputs and outputs of a model of tables."""

    design: Design
    features: Annotated[tuple[Feature, ...], Field(max_length=MAX_COLUMNS)]
    """The input columns, in the order of their keys."""
    classes: tuple[Key, ...] = ()
    class_weights: tuple[float, ...] | None = None
    mean: float = 0.0
    """The mean that, with `scale`, standardises the outcome of a family with the identity link."""
    scale: float = Field(default=1.0, gt=0)
    width: int | None = None
    """Columns of the sites' files, if they have no names."""
    has_fixed_dispersion: bool = Field(default=False, exclude_if=is_absent)
    """True for an outcome of values whose variance follows from its mean, as that of counts does."""
    is_raw: bool = Field(default=False, exclude_if=is_absent)
    """True for trees: each column is one input, a number in its unit or a position among the levels.
    Missing values are not filled."""
    has_clusters: bool = Field(default=False, exclude_if=is_absent)
    """True for a regression in which some patients have several rows."""
    only_predicts: bool = Field(default=False, exclude_if=is_absent)
    """True for a regression with filled gaps, whose report has no effects."""

    @property
    def has_robust_errors(self) -> bool:
        """True if a regression's errors cannot rest on its likelihood: with clusters, counts or class weights."""
        return self.has_clusters or self.has_fixed_dispersion or bool(self.class_weights)

    def feature(self, column: str) -> Feature:
        """Return a column by its name, whatever its letter case and blanks; raise `ValueError` if the job has none."""
        key = name_key(column)
        if feature := next((candidate for candidate in self.features if candidate.key == key), None):
            return feature
        if key and key in (self.design.label, self.design.time):
            raise ValueError(f"column {column!r} belongs to the model's outcome; use site.table.outcome, time or event")
        keys = [candidate.key for candidate in self.features]
        raise ValueError(
            f"the job has no column {column!r}, only {shortened(keys, 20)}; correct "
            "the name, or see whether data.parameters.ignore, privacy.columns, a site or the data check leaves it out"
        )

    def levels(self, column: str) -> tuple[str, ...]:
        """Return the keys of a column's categories over all sites; raise `ValueError` if it has none.

        Yes and no are read as the numbers 1 and 0. Only the sites can tell whether such a column has other numbers.
        """
        feature = self.feature(column)
        is_number = feature.levels is None
        may_be_yes_or_no = 0 <= feature.mean <= 1 and feature.scale <= 1
        if is_number and not may_be_yes_or_no:
            raise ValueError(f"column {column!r} {NOT_CATEGORICAL}")
        return feature.levels or (NO, YES)

    @property
    def inputs(self) -> list[Feature]:
        """The columns that give inputs. A formula builds its own."""
        if self.design.has_formula:
            return []
        outcomes = (self.design.roles or {}).values()
        fewest = 1 if self.is_raw else 2  # trees tell a single value from a gap
        varying = (feature for feature in self.features if feature.levels is None or len(feature.levels) >= fewest)
        return [feature for feature in varying if feature.key not in outcomes]

    @property
    def terms(self) -> list[Term]:
        """The inputs in order."""
        terms = []
        for feature in self.inputs:
            if feature.levels is None or self.is_raw:
                terms.append(Term(feature, level=None))
            else:
                terms += [Term(feature, level) for level in feature.levels[1:]]  # the first is the reference
        return terms

    @property
    def metadata(self) -> dict[str, str]:
        """The entry of a checkpoint. Defaults are left out, so that a new field changes no digest."""
        return {PREPARATION_KEY: self.model_dump_json(by_alias=True, exclude_defaults=True)}

    def in_units(self, weights: Sequence[float], intercept: float | None) -> list[float]:
        """Convert a regression to the units of the files; the intercept, if there is one, comes last."""
        terms = self.terms
        slopes = [self.scale * weight / term.feature.scale for weight, term in zip(weights, terms, strict=True)]
        shift = sum(slope * term.feature.mean for slope, term in zip(slopes, terms, strict=True))
        return slopes if intercept is None else [*slopes, self.mean + self.scale * intercept - shift]


def preparation_of(metadata: Mapping[str, str]) -> Preparation | None:
    """Return the preparation of a checkpoint, if it has one; raise `ValueError` if it is invalid."""
    text = metadata.get(PREPARATION_KEY)
    return None if text is None else Preparation.model_validate_json(text)
