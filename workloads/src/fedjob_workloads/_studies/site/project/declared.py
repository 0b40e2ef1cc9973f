"""The statements of a project about its table's columns. All sites have approved the same ones.

Columns and levels go by their keys.
"""

from fedjob_protocol._federation.projects import Project
from fedjob_protocol._formula.functions import Levels, unwrapped
from fedjob_protocol._tables.keys import is_number, name_key, short_answers, value_key
from fedjob_protocol._tables.summary import Kind


class Declared:
    """The kinds and levels of the columns, and the columns without missing values."""

    def __init__(self, project: Project) -> None:
        self.keys = sorted(set(map(name_key, project.columns)))
        self.complete = frozenset(map(name_key, project.complete))
        self.kinds = {name_key(column.name): column.kind for column in project.declared}
        self.spellings = {name_key(column.name): column.categories or () for column in project.declared}
        self.named = frozenset(unwrapped(each).key for each in project.definitions)
        """The expressions that the stewards have read."""
        self.levels: dict[str, Levels] = {}
        self.with_letters: set[str] = set()
        """The columns that have letters such as Y and N, which are read as 1 and 0."""
        for column in project.declared:
            keys = [value_key(category) for category in column.categories or ()]
            answers = short_answers(keys)
            if keys:
                self.levels[name_key(column.name)] = tuple(dict.fromkeys(answers.get(key, key) for key in keys))
            if answers:
                self.with_letters.add(name_key(column.name))

    def is_category(self, key: str) -> bool:
        """Return whether a column is a factor in every model, unlike numbers with a few listed values."""
        return self.kinds.get(key) is Kind.CATEGORY or not all(map(is_number, self.levels.get(key, ())))

    def is_date(self, key: str) -> bool:
        """Return whether a column has dates."""
        return self.kinds.get(key) is Kind.DATE
