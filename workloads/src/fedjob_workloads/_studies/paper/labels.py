"""Look up the ``labels`` and ``units`` of a study, which change how its report reads, but no name in its records.

A label is for a variable, as ``sex``, or for one of its values, as ``sex=1``. Case and blanks do not matter.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache
from typing import Final

from fedjob_protocol._tables.keys import is_number, name_key, near_names, value_key

WARNING_STARTS: Final = ("labels: ", "units: ")
"""The first words of the warnings from `Labels.unused`."""
_FACTOR: Final = re.compile(r"(?:as\.)?(?:factor|ordered|relevel)\(([^(),]+)(?:,.*)?\)")
_ANSWERS: Final = {"TRUE": "yes", "FALSE": "no"}
_LOGICAL_LEVEL: Final = re.compile(r"(?<==)(?:TRUE|FALSE)(?=:|$)")
_FORMS: Final = {
    r"i\(([^()]+)\^2\)": "{}, squared",
    r"i\(([^()]+)\^3\)": "{}, cubed",
    r"log\(([^(),]+)\)": "{}, logarithm",
}
"""The usual functions of one column, which take their labels from it."""


class Labels:
    """The words that the user has chosen."""

    def __init__(self, labels: Mapping[str, str], units: Mapping[str, str]) -> None:
        self._stated = {"labels": sorted(labels), "units": sorted(units)}
        self._labels = {_key(name): labels[name] for name in sorted(labels)}
        self._units = {_key(name): units[name] for name in sorted(units)}
        self._values = {pair: labels[name] for name in sorted(labels) for pair in _readings(name)}

    def noun(self, variable: str) -> str:
        """Return a variable's label, or else its name. An interaction such as ``arm:sex`` joins those of its parts."""
        key = _key(variable)
        if key in self._labels:
            return self._labels[key]
        parts = re.split(r":(?![^(]*\))", variable)
        if len(parts) > 1:
            nouns = [self.noun(part) for part in parts]
            return variable if nouns == parts else " \N{MULTIPLICATION SIGN} ".join(nouns)
        if factor := _FACTOR.fullmatch(variable):
            return self.noun(factor[1])
        if spline := re.fullmatch(r"[nb]s\(([^(),]+|\w+\([^()]+\)),.*\)", variable):  # the Methods have its knots
            return f"{self.noun(spline[1])} (spline)"
        for pattern, form in _FORMS.items():
            match = re.fullmatch(pattern, key)
            if match and match[1] in self._labels:
                return form.format(self._labels[match[1]])
        return variable

    def unit(self, variable: str) -> str:
        """Return a variable's unit; empty if it has none."""
        return self._units.get(_key(variable), "")

    def title(self, variable: str) -> str:
        """Return a variable's label with its unit."""
        unit = self.unit(variable)
        return f"{self.noun(variable)} ({unit})" if unit else self.noun(variable)

    def level(self, variable: str, level: str) -> str:
        """Return the label of a value, or else the value, for a place where its variable is named too."""
        factor = _FACTOR.fullmatch(variable)
        default = self.level(factor[1], level) if factor else _ANSWERS.get(level, level)
        return self._values.get((_key(variable), _level_key(level)), default)

    def value(self, variable: str, level: str) -> str:
        """Return a value in words that stand alone. A code, yes or no gets its variable, as in "arm = 1"."""
        text = self.level(variable, level)
        return f"{self.noun(variable)} = {text}" if is_number(value_key(text)) else text

    def unused(self, variables: Mapping[str, Collection[str] | None]) -> Iterator[str]:
        """Warn of each label and unit for nothing, given the values of each variable; ``None`` if they are unknown."""
        known = {_key(name): levels for name, levels in variables.items()}
        for setting, names in self._stated.items():
            for name in names:
                if _key(name) in known:
                    continue
                readings = [pair for pair in _readings(name) if pair[0] in known and setting == "labels"]
                if not readings:
                    hint = "".join(f" (perhaps {near})" for near in near_names(_key(name.partition("=")[0]), known))
                    yield f"{setting}: {name!r} names no variable of the study{hint}; correct or remove it"
                elif not any(_may_have(known[variable], level) for variable, level in readings):
                    yield f"labels: {name!r} names no value that the report shows; check it, or use factor() for codes"


def with_answers(term: str) -> str:
    """Return a term such as ``Older=TRUE:age`` with yes and no for its levels, as the report's tables have them."""
    return _LOGICAL_LEVEL.sub(lambda level: _ANSWERS[level[0]], term)


def labels_of(labels: Mapping[str, str], units: Mapping[str, str]) -> Labels:
    """Return the labels from a cache, since a page asks for them in every line."""
    return _cached(tuple(labels.items()), tuple(units.items()))


@lru_cache(maxsize=4)
def _cached(labels: tuple[tuple[str, str], ...], units: tuple[tuple[str, str], ...]) -> Labels:
    return Labels(dict(labels), dict(units))


def _may_have(levels: Collection[str] | None, key: str) -> bool:
    return levels is None or key in map(_level_key, levels)


def _key(variable: str) -> str:
    return re.sub(r"[\s`]", "", name_key(variable))


def _level_key(level: str) -> str:
    return value_key(level).replace(" ", "")


def _readings(name: str) -> Iterator[tuple[str, str]]:
    """Yield each variable and value that a name may mean. Both may have a ``=``, as in ``age=>=65``."""
    for sign in re.finditer("=", name):
        yield _key(name[: sign.start()]), _level_key(name[sign.end() :])
