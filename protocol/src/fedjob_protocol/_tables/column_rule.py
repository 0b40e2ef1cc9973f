"""The format of a rule that recodes one column, as a manifest's ``recode`` and a policy's ``offer`` store it."""

from typing import Annotated, Literal, Self, TypeAlias

from pydantic import BeforeValidator, Field, field_validator, model_validator

from fedjob_protocol.wire import Message, is_absent

Cell: TypeAlias = bool | int | float | Annotated[str, Field(max_length=253)]
"""A name or value as YAML reads it: ``no`` without quotes is a boolean."""
Cells: TypeAlias = Annotated[tuple[Cell, ...], Field(max_length=10_000)]
Spelt: TypeAlias = Annotated[str, Field(max_length=253), BeforeValidator(lambda cell: f"{cell}")]
"""A key of a map, which YAML may have read as a number or a boolean."""


class ColumnRule(Message):
    """An entry of ``recode``. Its parts apply in this order."""

    source: Cell | None = Field(default=None, alias="from")
    """The column's name in the file, if it has another one."""
    missing: Cells = ()
    """Further cells that mean a missing value in this column."""
    verbatim: bool = False
    """The cells are codes, so that ``250.1`` and ``250.10`` differ. Their levels get single quotes."""
    values: dict[Spelt, Cell] = Field(default={}, max_length=10_000)
    """The new value for each old one; others stay. ``""`` is an empty cell. Write ``"y"`` and ``"n"`` in quotes."""
    codes: bool = False
    """Read the codes of an SPSS, Stata or SAS file instead of their labels."""
    below: Literal["Limit", "Half", "Sqrt2", "Zero", "Missing"] | None = None
    """The value of a cell such as ``<0.5``: the limit, half of it, the limit divided by √2, 0, or a missing value."""
    above: Literal["Limit", "Missing"] | None = None
    """The value of a cell such as ``>100``."""
    factor: float = 1
    """Each value is multiplied by this number. After ``shift``, the result is rounded to 15 digits."""
    shift: float = 0
    """Added after the factor."""
    dates: Literal["DMY", "MDY", "YMD", "Excel", "R", "SAS", "SPSS", "Stata", "Unix"] | None = None
    """The order of day, month and year, or the program whose serial numbers the dates are."""
    last_year: Annotated[int, Field(ge=1900, le=2200)] | None = None
    """The latest year that two digits may mean. With 2030, ``48`` is 1948 and ``21`` is 2021."""
    valid: Cells = ()
    """True values that the data check would take for mistakes, such as a cost of 999. Write dates as 1970-01-01."""
    checked: bool = Field(default=False, exclude_if=is_absent)
    """The column is right, although it differs from the other sites' or gives the label away. This changes no value."""

    @field_validator("factor")
    @classmethod
    def _keeps_values_apart(cls, factor: float) -> float:
        if not factor:
            raise ValueError("must not be 0")
        return factor

    @model_validator(mode="after")
    def _spells_codes(self) -> Self:
        if self.verbatim and any(isinstance(cell, float) for cell in self.missing):
            raise ValueError("with verbatim, put each missing code in quotes, since the number 250.10 is 250.1")
        return self
