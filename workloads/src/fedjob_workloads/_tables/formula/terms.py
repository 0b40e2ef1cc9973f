"""Expand the tree of a model formula to its terms, as R's ``terms.formula`` does.

A term is a set of variables, and the operators after the ``~`` are an algebra of such sets::

    a * b            a + b + a:b
    a / b            a + a:b
    (a + b + c)^2    a + b + c + a:b + a:c + b:c
    a * b - a - 1    b + a:b, without an intercept

The *specials* ``offset()``, ``strata()``, ``cluster()`` and ``(1 | .site)`` are written as terms, but have no
coefficient. `expand` runs when a manifest is validated, and again when the columns that ``.`` stands for are known.
Columns and variables are matched by key, so ``log(CRP)`` and ``log(crp)`` are the same.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, TypeAlias

from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_workloads._tables.formula.derived import as_groups
from fedjob_workloads._tables.formula.functions import bound, check
from fedjob_workloads._tables.formula.tree import DOT, SITE, FormulaError, Node, column
from fedjob_workloads._tables.formula.unsupported import RANDOM_EFFECTS

Term: TypeAlias = tuple[Node, ...]
"""A variable, or an interaction of several."""
_Terms: TypeAlias = list[frozenset[str]]
MAX_ORDER: Final = 6
"""The most variables in one interaction."""
_SPECIALS: Final = ("offset", "strata", "cluster", "|")


@dataclass(frozen=True, kw_only=True)
class Formula:
    """The parts of a formula. ``.site`` can be a variable of a term, a stratum, or the cluster."""

    outcome: Node
    """The left side; with ``Surv``, only its event."""
    start: Node | None
    """The time of entry in ``Surv(start, stop, event)``."""
    time: Node | None
    """The time of the event or of censoring; ``None`` without ``Surv``."""
    terms: tuple[Term, ...]
    """The terms that get coefficients, with the main effects first."""
    has_intercept: bool
    offsets: tuple[Node, ...]
    strata: tuple[Node, ...]
    cluster: Node | None
    has_random_intercept: bool
    removed: tuple[Node, ...]
    """The variables that are in no term. R still leaves out the rows in which they are missing."""

    @cached_property
    def in_terms(self) -> tuple[Node, ...]:
        """The variables of the terms in their order, each once, and also ``.site``."""
        return tuple(dict.fromkeys(variable for term in self.terms for variable in term))

    @cached_property
    def variables(self) -> tuple[Node, ...]:
        """The expressions whose values the model needs, without ``.site`` and the cluster."""
        return distinct([self.outcome, self.start, self.time, *self.in_terms, *self.offsets, *self.strata])

    @property
    def is_stratified_by_site(self) -> bool:
        """True for ``strata(.site)``, with which a model compares no rows of different sites."""
        return any(node.is_constant(SITE) for node in self.strata)

    @property
    def has_site_intercepts(self) -> bool:
        """True for ``strata(.site)`` without ``Surv``: each site fits an intercept of its own, and keeps it."""
        return self.time is None and bool(self.strata)

    @property
    def has_site_term(self) -> bool:
        """True if ``.site`` has coefficients, alone or in an interaction."""
        return any(variable.is_constant(SITE) for variable in self.in_terms)

    @property
    def adjusts_for_site(self) -> bool:
        """True if each site has a baseline of its own."""
        main_effects = [term[0] for term in self.terms if len(term) == 1]
        return self.has_random_intercept or any(node.is_constant(SITE) for node in (*self.strata, *main_effects))


def distinct(nodes: Iterable[Node | None]) -> tuple[Node, ...]:
    """Remove repeated expressions, ``None``, and expressions that read no column, and keep the order."""
    first: dict[str, Node] = {}
    for node in nodes:
        if node is not None and node.columns:
            first.setdefault(node.key, node)
    return tuple(first.values())


def label(term: Term) -> str:
    """Return the name of a term."""
    return ":".join(variable.column_name or variable.text for variable in term)


def expand(tree: Node, columns: Iterable[str] = ()) -> Formula:
    """Return the parts of a formula; raise `FormulaError`. ``columns`` are the keys of those that ``.`` can mean."""
    if not tree.is_call("~") or len(tree.arguments) != 2:
        raise FormulaError("needs one ~; write it as outcome ~ a + b")
    left, right = tree.arguments
    start, time, outcome = _left_side(left)
    for node in filter(None, (start, time, outcome)):
        _check_variable(node)

    expansion = _Expansion(dot_columns=[column(key) for key in columns if key not in left.columns])
    key_sets = sorted(expansion.terms(right), key=len)  # main effects before interactions
    terms = [expansion.term_of(keys) for keys in key_sets]
    for term in terms:
        _check_term(term, left)

    used_keys = {key for keys in key_sets for key in keys}
    # Sorted by key: the order of first use depends on the columns behind ".", which only the sites know.
    removed = [node for key, node in sorted(expansion.variables.items()) if key not in used_keys]
    for node in removed:
        if node.is_call(*_SPECIALS):
            raise FormulaError(f"{node.text} is subtracted; leave it out instead")

    clusters = _calls(terms, "cluster")
    strata = {node.key: node for call in _calls(terms, "strata") for node in call.arguments}
    is_survival = time is not None
    if len(clusters) > 1:
        raise FormulaError("can have one cluster(); remove the others")
    if not is_survival and any(node.columns for node in strata.values()):
        raise FormulaError("can have strata() of a column only with Surv(); write factor() of it, or strata(.site)")
    return Formula(
        outcome=outcome,
        start=start,
        time=time,
        terms=tuple(term for term in terms if not term[0].is_call(*_SPECIALS)),
        has_intercept=expansion.has_intercept,
        offsets=tuple(bound(call)["object"] for call in _calls(terms, "offset")),
        strata=tuple(map(as_groups, strata.values())),
        cluster=bound(clusters[0])["x"] if clusters else None,
        has_random_intercept=bool(_calls(terms, "|")),
        removed=distinct(removed),
    )


def _calls(terms: Iterable[Term], special: str) -> list[Node]:
    """Return the calls of one special. Each is the only variable of its term, as `_check_term` has ensured."""
    return [term[0] for term in terms if term[0].is_call(special)]


def _left_side(node: Node) -> tuple[Node | None, Node | None, Node]:
    """Return the start, the time and the outcome. Only ``Surv`` has the first two."""
    if not node.is_call("Surv"):
        return None, None, node
    arguments = bound(node)
    match [arguments[name] for name in ("time", "time2", "event") if name in arguments]:
        case [start, time, event]:
            return start, time, event
        case [time, event]:
            return None, time, event
        case _:
            raise FormulaError(f"{node.text} has no event; write Surv(time, event)")


def _check_term(term: Term, outcome: Node) -> None:
    if len(term) > 1 and any(variable.is_call(*_SPECIALS) for variable in term):
        raise FormulaError(
            f"{label(term)}: offsets, strata, clusters and random effects have no interactions; add them"
        )
    if any(variable.key == outcome.key for variable in term):
        raise FormulaError(f"has {outcome.text} on both sides; remove it after the ~")
    if any(node.is_call("ordered") for variable in term for node in variable.walk()):
        raise FormulaError(f"{label(term)}: polynomial contrasts are not supported; write factor() for ordered()")


def _check_variable(node: Node, *, is_term: bool = False) -> None:
    check(node, is_term=is_term)
    if not node.columns:
        raise FormulaError(f"{node.text} reads no column; write a name with blanks or a leading digit in backticks")


def _check_special(call: Node) -> None:
    if call.is_call("|"):
        if call.text != f"1 | {SITE}":
            raise FormulaError(f"{call.text}: {RANDOM_EFFECTS}")
        return
    if call.is_call("strata") and any(call.keywords):
        raise FormulaError(f"{call.text}: strata takes only variables; remove the named arguments")
    accepts_site = not call.is_call("offset")  # strata(.site) and cluster(.site) are valid
    for node in call.arguments:
        if not (accepts_site and node.is_constant(SITE)):
            _check_variable(node)
        if call.is_call("cluster") and node.kind == "Call":
            raise FormulaError(f"{call.text}: name a column of the file, or .site")


class _Expansion:
    """A walk over the right side, which collects its variables. A term here is the set of its variables' keys."""

    def __init__(self, dot_columns: Sequence[Node]) -> None:
        self._dot_columns = dot_columns
        self.variables: dict[str, Node] = {}
        self.has_intercept = True

    def term_of(self, keys: frozenset[str]) -> Term:
        """Return the variables with some keys, in the order of their first use."""
        return tuple(node for key, node in self.variables.items() if key in keys)

    def terms(self, node: Node, *, adds: bool = True) -> _Terms:
        """Return the terms of an expression. ``adds`` is false after a minus, which reverses what 0 and 1 mean."""
        if node.kind == "Number" and node.number in (0, 1):
            is_one = node.number == 1
            self.has_intercept = is_one if adds else not is_one
            return []
        if node.is_constant(DOT):
            return [self._variable(other) for other in self._dot_columns]
        if node.is_call("-"):
            return self._difference(node, adds=adds)
        if node.is_call("^"):
            return self._power(node, adds=adds)
        if node.is_call("(", "+", ":", "*", "/", "%in%"):
            return self._combination(node, adds=adds)
        return [self._variable(node)]

    def _difference(self, node: Node, *, adds: bool) -> _Terms:
        first, *subtracted = node.arguments
        if not subtracted:  # a leading minus has no terms to remove, but perhaps the intercept
            self.terms(first, adds=not adds)
            return []
        terms = self.terms(first, adds=adds)
        dropped = {term for argument in subtracted for term in self.terms(argument, adds=not adds)}
        return [term for term in terms if term not in dropped]

    def _combination(self, node: Node, *, adds: bool) -> _Terms:
        has_literal = any(argument.kind == "Number" or argument.is_call("c") for argument in node.arguments)
        if has_literal and not node.is_call("(", "+"):
            raise FormulaError(f"{node.text}: in a formula, {node.name} combines terms; write I({node.text})")
        terms, *others = [self.terms(argument, adds=adds) for argument in node.arguments]
        for other in others:
            terms = _combined(node.name, terms, other)
        return terms

    def _power(self, node: Node, *, adds: bool) -> _Terms:
        base, power = node.arguments
        terms = self.terms(base, adds=adds)
        has_dot = any(inner.is_constant(DOT) for inner in base.walk())
        has_terms_to_cross = len(terms) >= 2 or has_dot  # the columns of the dot may not be known yet
        if power.number not in range(2, MAX_ORDER + 1) or not has_terms_to_cross:
            raise FormulaError(f"{node.text}: in a formula, ^ crosses terms; for a power, write I({node.text})")
        crossed = terms
        for _ in range(1, int(power.number)):
            crossed = _combined(":", terms, crossed)
        return crossed

    def _variable(self, node: Node) -> frozenset[str]:
        """Check and collect a variable, and return the term that has only this variable."""
        if node.is_call(*_SPECIALS):
            _check_special(node)
        elif not node.is_constant(SITE):
            _check_variable(node, is_term=True)
        self.variables.setdefault(node.key, node)
        return frozenset({node.key})


def _combined(operator: str, left: _Terms, right: _Terms) -> _Terms:
    """Apply a binary operator to two lists of terms."""
    if operator == "+":
        terms = left + right
    elif len(left) * len(right) > 4 * MAX_PARAMETERS:  # limits the work, with room for duplicates among the products
        raise _too_many()
    elif operator == "/":  # (a + b) / c is a + b + a:b:c
        terms = left + [term.union(*left) for term in right]
    elif operator == "%in%":  # a %in% (b + c) is a:b:c
        terms = [term.union(*right) for term in left]
    else:  # ":" or "*"
        terms = [first | second for first in left for second in right]
        if operator == "*":
            terms = left + right + terms
    terms = list(dict.fromkeys(terms))
    if len(terms) > MAX_PARAMETERS or any(len(term) > MAX_ORDER for term in terms):
        raise _too_many()
    return terms


def _too_many() -> FormulaError:
    return FormulaError(f"has more than {MAX_PARAMETERS} terms, or one of more than {MAX_ORDER} variables; use fewer")
