"""Match the coefficients of a published or earlier model with the terms of a study's formula.

A coefficient may have its name from a report, ``grade=3``, or from R, ``factor(grade)3``. The model need not have the
sites' reference levels: in each term, the one level without a coefficient is the reference. If a term lists a level
with the coefficient 0, that is its reference, and no level may be left out.
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import product

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.preparation import INTERCEPT
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.model_matrix import Column, Design, Factor
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.prediction.risk_model import RiskModel
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.validation import EarlierModel
from fedjob_workloads._tables.formula.terms import Term, label
from fedjob_workloads._tables.formula.tree import FormulaError

_Choice = tuple[str, ...]
"""For each variable of a term: the key of a level, the number of a spline's function, or nothing for a number."""


def published_model(view: View) -> RiskModel:
    """Return the model that ``validation`` states; raise `FormulaError` unless its coefficients fit the formula."""
    stated = view.parameters.validation
    assert stated is not None
    if stated.source:
        _check_outcome(stated.source, view.outcome)
    design = view.standardisation.design
    columns_by_term: dict[Term, list[Column]] = {(): [Column()]}
    for column in design.columns:
        columns_by_term.setdefault(column.term, []).append(column)
    terms = [_TermNames(columns, view.worded) for columns in columns_by_term.values()]

    absent = []
    for name, coefficient in sorted(stated.coefficients.items()):
        matches = [(term, choice) for term in terms if (choice := term.choice(name)) is not None]
        # In "stage=II:age", the term stage alone finds a level too, which no site has.
        matches.sort(key=lambda match: (match[1] in match[0].columns, len(match[1])))
        if not matches:
            known = shortened([column.name for column in design.columns], 12)
            raise FormulaError(f"the coefficient {name!r} is of no term of the formula; use names such as {known}")
        term, choice = matches[-1]
        if choice in term.coefficients:
            raise FormulaError(f"the coefficient {name!r} is given twice, in different spellings; remove one")
        term.coefficients[choice] = coefficient
        if coefficient and choice not in term.columns:
            absent.append(name)

    if not design.has_intercept:
        terms[0].coefficients.setdefault((), 0.0)
    summands = dict(summand for term in terms for summand in term.summands())
    survivals = stated.survival_by_time(view.parameters.times)
    by_time: dict[float | None, float] = {time: math.log(-math.log(survival)) for time, survival in survivals.items()}
    notes = []
    if absent:
        notes.append(f"no row has the level of the given coefficients {shortened(absent, 5)}; check their spelling")
    if references := [name for term in terms for name in term.implied_references()]:
        notes.append(f"the given model has no coefficient for {shortened(references, 10)}, so each is a reference")
    return RiskModel(Design(tuple(summands), design.offsets), tuple(summands.values()), by_time, tuple(notes))


def _check_outcome(source: EarlierModel, outcome: Outcome) -> None:
    if source.model != outcome.model:
        raise FormulaError(f"the model to validate is {source.model}, but this one is {outcome.model}; state the model")
    if source.outcome == outcome.variable.key and not set(outcome.events) <= set(source.events):
        events = shortened(source.events, 5)
        raise FormulaError(f"the model to validate counts {events} as the event, unlike this one; state it in positive")


class _TermNames:
    """The columns of one term with all levels, and the coefficients that have been found for them."""

    def __init__(self, columns: Sequence[Column], worded: set[str]) -> None:
        self._first = columns[0].factors
        self._is_worded = [each.variable.key in worded and _has_only_answers(each) for each in self._first]
        by_variable = zip(*(column.factors for column in columns), strict=True)
        self._options = list(map(_options, by_variable, self._is_worded))
        self.columns = {
            tuple(key for key, _ in chosen): Column(tuple(factor for _, factor in chosen))
            for chosen in product(*(options.items() for options in self._options))
        }
        self.coefficients: dict[_Choice, float] = {}
        pattern = r"\s*:\s*".join(map(_pattern, self._first)) or f"{re.escape(INTERCEPT)}|intercept"
        self._pattern = re.compile(pattern, re.IGNORECASE)

    def choice(self, name: str) -> _Choice | None:
        """Return what a name stands for in this term. After ``=``, it may have a level that no site has."""
        match = self._pattern.fullmatch(name.strip())
        if match is None:
            return None
        keys = []
        for position, options in enumerate(self._options):
            has_sign, text = match.group(2 * position + 1, 2 * position + 2)
            key = YES if self._is_worded[position] and not text else value_key(text)
            may_be_absent = has_sign and self._first[position].levels and ":" not in text
            if key not in options and not may_be_absent:
                return None
            keys.append(key)
        return tuple(keys)

    def summands(self) -> Iterator[tuple[Column, float]]:
        """Yield the columns with their coefficients; raise `FormulaError` if one other than a reference has none."""
        references = [self._reference(position) for position in range(len(self._options))]
        lacking = []
        for choice, column in self.columns.items():
            if choice in self.coefficients:
                yield column, self.coefficients[choice]
            elif not any(key == reference for key, reference in zip(choice, references, strict=True)):
                lacking.append(column.name)
        if lacking:
            remedy = "add it, as 0 for a reference level, or change the formula or the subset"
            raise FormulaError(f"the model to validate has no coefficient for {shortened(lacking, 5)}; {remedy}")

    def implied_references(self) -> Iterator[str]:
        """Yield the level of a main effect that counts as the reference only because it has no coefficient."""
        if self._is_worded == [False] and (key := self._reference(0)) is not None:
            yield self.columns[key,].name

    def _reference(self, position: int) -> str | None:
        options = self._options[position]
        unnamed = options.keys() - {choice[position] for choice in self.coefficients}
        if len(unnamed) != 1 or not self.coefficients:
            return None
        (key,) = unnamed
        states_reference = 0 in self.coefficients.values() and not self._is_worded[position]
        return key if options[key].levels and not states_reference else None


def _has_only_answers(factor: Factor) -> bool:
    return set(map(value_key, factor.levels)) <= {NO, YES}


def _options(factors: Sequence[Factor], is_worded: bool) -> Mapping[str, Factor]:  # noqa: FBT001 - for map
    """Return each way in which a variable can enter a column, by the end of its name."""
    variable = factors[0].variable
    levels = factors[0].levels or ((NO, YES) if is_worded else ())
    if levels:
        return {value_key(level): Factor(variable, levels, position) for position, level in enumerate(levels)}
    return {str(factor.part.basis or ""): factor for factor in factors}


def _pattern(factor: Factor) -> str:
    """Match a variable's name with any blanks, and capture an equals sign and what follows."""
    names = {label((factor.variable,)), factor.variable.text}
    if factor.part.column:
        names.add(name_key(factor.part.column))
    spellings = [r"\s*".join(map(re.escape, "".join(name.split()))) for name in sorted(names, key=len, reverse=True)]
    return rf"(?:{'|'.join(spellings)})\s*(=?)(.*?)"
