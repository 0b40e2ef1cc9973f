"""The statements of a project about its table's columns. All sites have approved the same ones.

Columns and levels go by their keys.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Self

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.keys import is_number, key_among, name_key, short_answers, value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.formula.functions import Levels, source_column
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import FormulaError, Node


class Declared:
    """The kinds and levels of the columns, and the columns without missing values."""

    def __init__(
        self,
        keys: Iterable[str],
        kinds: Mapping[str, Kind | None],
        spellings: Mapping[str, Sequence[str]],
        complete: Iterable[str] = (),
    ) -> None:
        self.keys = sorted(set(keys))
        self.complete = frozenset(complete)
        self.kinds = kinds
        self.spellings = spellings
        self.levels: dict[str, Levels] = {}
        self.with_letters: set[str] = set()
        """The columns that have letters such as Y and N, which are read as 1 and 0."""
        for key, categories in spellings.items():
            levels = [value_key(category) for category in categories]
            answers = short_answers(levels)
            if levels:
                self.levels[key] = tuple(dict.fromkeys(answers.get(level, level) for level in levels))
            if answers:
                self.with_letters.add(key)

    @classmethod
    def of(cls, project: Project) -> Self:
        """Return the declarations of a project."""
        return cls(
            keys=map(name_key, project.columns),
            kinds={name_key(column.name): column.kind for column in project.declared},
            spellings={name_key(column.name): column.categories or () for column in project.declared},
            complete=map(name_key, project.complete),
        )

    def is_category(self, key: str) -> bool:
        """Return whether a column is a factor in every model, unlike numbers with a few listed values."""
        return self.kinds.get(key) is Kind.CATEGORY or not all(map(is_number, self.levels.get(key, ())))

    def is_date(self, key: str) -> bool:
        """Return whether a column has dates."""
        return self.kinds.get(key) is Kind.DATE

    def check_spelling(self, expressions: Iterable[Node | None]) -> None:
        """Raise `FormulaError` for a test such as ``sex != "femle"``, which would silently hold in all rows."""
        for test in (node for expression in distinct(expressions) for node in expression.walk()):
            if not test.is_call("==", "!=", "%in%"):
                continue
            stated, tested = sorted(test.arguments, key=lambda argument: bool(argument.columns))
            key = source_column(tested) or ""
            levels = self.levels.get(key)
            words = [value_key(node.name) for node in stated.walk() if node.kind == "Text"]
            if levels and not stated.columns and any(key_among(word, levels) not in levels for word in words):
                listed = shortened([repr(value[:40]) for value in self.spellings[key]], 10)
                problem = f"{test.text[:50]} tests for a value that the sites do not list as a category"
                raise FormulaError(f"{problem}; check its spelling against {listed}")
