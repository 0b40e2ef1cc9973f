"""Expand a formula to its terms, as R's ``terms.formula`` does."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from typing import Final, TypeAlias

from fedjob_protocol._formula.functions import bound, check
from fedjob_protocol._formula.tree import DOT, SITE, FormulaError, Node, column
from fedjob_protocol._tables.fit import MAX_PARAMETERS

Term: TypeAlias = tuple[Node, ...]
"""A variable, or an interaction of several."""
_Terms: TypeAlias = list[frozenset[str]]
MAX_ORDER: Final = 6
_SPECIALS: Final = ("offset", "strata", "cluster", "|")


@dataclass(frozen=True, kw_only=True)
class Formula:
    """The parts of a formula. ``.site`` can be a variable of a term, a stratum, or the cluster."""

    outcome: Node
    """With ``Surv``: the event."""
    start: Node | None
    time: Node | None
    terms: tuple[Term, ...]
    """Main effects first."""
    has_intercept: bool
    offsets: tuple[Node, ...]
    strata: tuple[Node, ...]
    cluster: Node | None
    has_random_intercept: bool
    removed: tuple[Node, ...]
    """Variables that are in no term. R still leaves out the rows in which they have gaps."""

    @cached_property
    def variables(self) -> tuple[Node, ...]:
        """The expressions whose values the model needs, without ``.site`` and the cluster."""
        inputs = (variable for term in self.terms for variable in term)
        return distinct([self.outcome, self.start, self.time, *inputs, *self.offsets, *self.strata])

    @property
    def adjusts_for_site(self) -> bool:
        """True if each site has a baseline of its own."""
        alone = [*self.strata, *(term[0] for term in self.terms if len(term) == 1)]
        return self.has_random_intercept or any(node.is_constant(SITE) for node in alone)


def distinct(nodes: Iterable[Node | None]) -> tuple[Node, ...]:
    """Return the first of each expression that reads a column."""
    first: dict[str, Node] = {}
    for node in nodes:
        if node is not None and node.columns:
            first.setdefault(node.key, node)
    return tuple(first.values())


def label(term: Term) -> str:
    """Return the name of a term."""
    return ":".join(variable.name if variable.kind == "Column" else variable.text for variable in term)


def expand(tree: Node, columns: Iterable[str] = ()) -> Formula:
    """Return the parts of a formula; raise `FormulaError`. ``columns`` are the keys of those that ``.`` can mean."""
    if not tree.is_call("~") or len(tree.arguments) != 2:
        raise FormulaError("needs one ~; write it as outcome ~ a + b")
    left, right = tree.arguments
    start, time, outcome = _survival(left) if left.is_call("Surv") else (None, None, left)
    for node in filter(None, (start, time, outcome)):
        _check_variable(node)
    expansion = _Expansion([column(key) for key in columns if key not in left.columns])
    sets = sorted(expansion.terms(right), key=len)
    known = expansion.variables
    terms = [tuple(node for key, node in known.items() if key in keys) for keys in sets]
    for term in terms:
        _check_term(term, left)
    # Sorted, since only the sites know where the dot would have put them.
    removed = [node for key, node in sorted(known.items()) if not any(key in keys for keys in sets)]
    if lost := [node for node in removed if node.is_call(*_SPECIALS)]:
        raise FormulaError(f"{lost[0].text} is subtracted; leave it out instead")
    special = {name: [term[0] for term in terms if term[0].is_call(name)] for name in _SPECIALS}
    if len(special["cluster"]) > 1 or (special["strata"] and time is None):
        raise FormulaError("can have one cluster(), and strata() only with Surv(); remove the others")
    return Formula(
        outcome=outcome,
        start=start,
        time=time,
        terms=tuple(term for term in terms if not term[0].is_call(*_SPECIALS)),
        has_intercept=expansion.has_intercept,
        offsets=tuple(bound(call)["object"] for call in special["offset"]),
        strata=tuple({node.key: node for call in special["strata"] for node in call.arguments}.values()),
        cluster=next((bound(call)["x"] for call in special["cluster"]), None),
        has_random_intercept=bool(special["|"]),
        removed=distinct(removed),
    )


def _survival(call: Node) -> tuple[Node | None, Node, Node]:
    given = bound(call)
    parts = [given[name] for name in ("time", "time2", "event") if name in given]
    if len(parts) == 1:
        raise FormulaError(f"{call.text} has no event; write Surv(time, event)")
    return parts[0] if len(parts) == 3 else None, parts[-2], parts[-1]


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
            raise FormulaError(f"{call.text}: the only random effect is (1 | .site); for patients, use cluster(id)")
        return
    if call.is_call("strata") and any(call.keywords):
        raise FormulaError(f"{call.text}: strata takes only variables; remove the named arguments")
    for node in call.arguments:
        if call.is_call("offset") or not node.is_constant(SITE):
            _check_variable(node)
        if call.is_call("cluster") and node.kind == "Call":
            raise FormulaError(f"{call.text}: name a column, or .site")


class _Expansion:
    """Terms are sets of the keys of `variables`, which are in the order of their first use."""

    def __init__(self, others: Sequence[Node]) -> None:
        self._others, self.variables, self.has_intercept = others, dict[str, Node](), True

    def terms(self, node: Node, *, adds: bool = True) -> _Terms:
        if node.kind == "Number" and node.number in (0, 1):
            self.has_intercept = bool(node.number) == adds
            return []
        if node.is_constant(DOT):
            return [self._variable(other) for other in self._others]
        if node.is_call("-"):
            first, *rest = node.arguments
            kept = self.terms(first, adds=adds) if rest else []
            dropped = {term for each in rest or [first] for term in self.terms(each, adds=not adds)}
            return [term for term in kept if term not in dropped]
        if node.is_call("^"):
            return self._power(node, adds=adds)
        if node.is_call("(", "+", ":", "*", "/", "%in%"):
            if not node.is_call("(", "+") and any(
                each.kind == "Number" or each.is_call("c") for each in node.arguments
            ):
                raise FormulaError(f"{node.text}: in a formula, {node.name} combines terms; write I({node.text})")
            parts = [self.terms(argument, adds=adds) for argument in node.arguments]
            return reduce(lambda left, right: _combined(node.name, left, right), parts)
        return [self._variable(node)]

    def _power(self, node: Node, *, adds: bool) -> _Terms:
        base, power = node.arguments
        terms = self.terms(base, adds=adds)
        has_dot = any(each.is_constant(DOT) for each in base.walk())
        if power.number not in range(2, MAX_ORDER + 1) or (len(terms) < 2 and not has_dot):
            raise FormulaError(f"{node.text}: in a formula, ^ crosses terms; for a power, write I({node.text})")
        return reduce(lambda left, _: _combined(":", terms, left), range(1, int(power.number)), terms)

    def _variable(self, node: Node) -> frozenset[str]:
        if node.is_call(*_SPECIALS):
            _check_special(node)
        elif not node.is_constant(SITE):
            _check_variable(node, is_term=True)
        self.variables.setdefault(node.key, node)
        return frozenset({node.key})


def _combined(sign: str, left: _Terms, right: _Terms) -> _Terms:
    if sign == "+":
        terms = left + right
    elif len(left) * len(right) > 4 * MAX_PARAMETERS:
        raise _too_many()
    elif sign == "/":
        terms = left + [term.union(*left) for term in right]
    elif sign == "%in%":
        terms = [term.union(*right) for term in left]
    else:
        terms = (left + right if sign == "*" else []) + [first | second for first in left for second in right]
    terms = list(dict.fromkeys(terms))
    if len(terms) > MAX_PARAMETERS or any(len(term) > MAX_ORDER for term in terms):
        raise _too_many()
    return terms


def _too_many() -> FormulaError:
    return FormulaError(f"has more than {MAX_PARAMETERS} terms, or one of more than {MAX_ORDER} variables; use fewer")
