"""Parse the field ``offer`` of a data set in a policy: the only columns that jobs see.

In ``offer: {weight: {unit: kg, from: WT_LB, factor: 0.4536}}``, the unit belongs to the column's *description*, which
the coordinator sees. The rest is its *rule*, which recodes the site's file and stays at the site.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Literal, Self, TypeAlias

from pydantic import BeforeValidator, Field, StrictBool, model_validator

from fedjob_protocol._tables.column_rule import Cells, ColumnRule
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.keys import is_number, name_key, short_answers, spelling, value_key
from fedjob_protocol._tables.summary import MAX_COLUMNS, MAX_LEVELS, Kind
from fedjob_protocol.wire import Name


def _text(cell: Any) -> Any:
    """Turn a scalar of YAML into a tidy text, so that ``[1, yes]`` needs no quotes. pydantic refuses other values."""
    if isinstance(cell, bool):
        return "yes" if cell else "no"
    return spelling(str(cell)) if isinstance(cell, str | int | float) else cell


_Text: TypeAlias = Annotated[Name, BeforeValidator(_text)]


class ColumnOffer(ColumnRule):
    """A column's rule, which stays at the site, and its description, which a federation's coordinator sees."""

    missing: Cells = Field(default=(), alias="missingValues")
    """Further cells that mean a missing value in this column."""
    kind: Literal["Number", "Category", "Date", "Identifier"] | None = None
    """``Number`` includes yes and no, ``Category`` also reads numeric codes, and ``Identifier`` is for ``cluster()``.
    By default, the categories or the unit decide, and otherwise the file."""
    unit: _Text | None = None
    """The unit after any recoding. This key converts nothing."""
    categories: Annotated[tuple[_Text, ...], Field(min_length=1, max_length=MAX_LEVELS)] | None = None
    """The values after any recoding. For a number, these are its codes, which a job with secure aggregation needs for
    ``factor()`` and for classes."""
    allow_rare: StrictBool = False
    """Accept values beyond the categories, as long as each has fewer than ``minCell`` rows."""

    @model_validator(mode="after")
    def _is_consistent(self) -> Self:
        if not self.categories:
            return self
        if self.kind not in (None, Kind.CATEGORY, self._implied_kind()):
            raise ValueError(f"the kind {self.kind} cannot have these categories; write Category, or remove them")
        distinct = set(map(value_key, self.categories))  # 1, 1.0 and Yes have the same key
        if len(distinct) < len(self.categories):
            raise ValueError("two categories mean the same value; remove one")
        return self

    def _implied_kind(self) -> Kind | None:
        """Guess the kind: a number if it has only a unit, or if all its categories are numbers, yes or no."""
        if not self.categories:
            return Kind.NUMBER if self.unit else None
        keys = set(map(value_key, self.categories))
        other_than_yes_or_no = keys - short_answers(keys).keys()
        return Kind.NUMBER if all(map(is_number, other_than_yes_or_no)) else Kind.CATEGORY

    def rule(self) -> dict[str, Any]:
        """Return the column's rule in the form of the reader's parameter ``recode``."""
        rule = ColumnRule(**{name: getattr(self, name) for name in ColumnRule.model_fields})
        return rule.model_dump(mode="json", by_alias=True, exclude_defaults=True)

    def terms(self, listed: Kind | None, min_cell: int) -> ColumnTerms:
        """Return the description. ``listed`` is the kind that the data set's ``numeric`` or ``categorical`` gives."""
        stated_kind = Kind(self.kind) if self.kind else listed
        return ColumnTerms(
            kind=stated_kind or self._implied_kind(),
            unit=self.unit,
            categories=self.categories,
            rare_below=min_cell if self.allow_rare else 1,
        )


def by_name(offer: Any) -> dict[str, Any]:
    """Return a list of names, or a mapping by name, as a mapping with texts as keys; raise `ValueError`."""
    if not isinstance(offer, list | tuple | dict) or not offer:
        raise ValueError("expected at least one column, as in [age, sex] or {age: {unit: years}, sex: {}}")
    columns: dict[str, Any] = {}
    seen_keys = set()
    for name in offer:
        if not isinstance(name, str | int | float):
            raise ValueError(f"{name!r} is no name; put it in quotes, or remove the dashes before columns with rules")  # noqa: TRY004 - for pydantic
        key = name_key(name)  # without differences of letter case and blanks
        if key in seen_keys:
            raise ValueError(f"the column {key!r} is given twice; remove one")
        seen_keys.add(key)
        text = key if isinstance(name, bool) else spelling(str(name))  # YAML reads an unquoted "no" as false
        fields = offer[name] if isinstance(offer, dict) else None
        columns[text] = {} if fields is None else fields
    return columns


ColumnOffers: TypeAlias = Annotated[Mapping[Name, ColumnOffer], Field(max_length=MAX_COLUMNS), BeforeValidator(by_name)]
