"""Spell the sites, variables and values of a study's result for its report, as the files and the manifest do.

The stored result has only keys and the numbers of clients. The spellings are in the survey. A *label* is a variable as
the formula writes it, such as ``factor(arm)``. A `Part` is one variable of a coefficient, with the level and reference
that it compares.
"""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

from fedjob_operator._core.state.clients import site_name
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._records.site_names import with_site_names
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol._tables.keys import is_number, name_key, value_key
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.paper.definitions import is_fixed
from fedjob_workloads._studies.paper.labels import labels_of
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.result import StudyResult, TableOne, term_name
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.paper.columns import has_levels, is_categorical, name_of, spelling
from fedjob_workloads._tables.schemas.estimates import Part
from fedjob_workloads._tables.survey.columns import by_column

_WORDS: Final = {NO: "no", YES: "yes"}


class Names:
    """The names of a job's sites, columns and values."""

    def __init__(
        self, job_results: JobResults, settings: StudyParameters, result: StudyResult, main: StudyResult | None = None
    ) -> None:
        """Take the names of one model. A further model of a plan also needs the ``main`` one, which has Table 1."""
        survey = job_results.survey
        baseline = (main or result).baseline
        characteristics = baseline.characteristics if baseline else ()
        terms = result.regression.coefficients if result.regression else ()
        parts = [part for term in terms for part in term.parts]

        self.labels = labels_of(settings.labels, settings.units)
        self._derived = {name_key(derived.alias): source_column(derived) for derived in settings.derived}
        """For each derived column: the column whose own values it has, if any."""
        self.columns = by_column(survey.sites)
        """The sites' summaries of each column, by its key."""
        self._job = job_results.job
        has_only_totals = survey.basis is not None  # as under secure aggregation; such a survey names no site
        named_sites = () if has_only_totals else survey.sites
        self._sites = {site.client: site.name for site in named_sites}
        self._worded_columns = {
            described.column for described in characteristics if described.column and described.levels == ("no", "yes")
        } | set(map(name_key, result.worded or ()))
        """The keys of the columns whose files say "no" and "yes" in place of 0 and 1."""
        self._described_levels = {
            described.column: described.levels for described in characteristics if described.column
        }
        """The values of each column in Table 1. A project's survey does not tell them."""
        if settings.main.by and result.baseline:
            self._described_levels[name_key(settings.main.by)] = tuple(arm.level for arm in result.baseline.groups)
        self._unnamed_groups = None if main else _with_telling_name(settings, baseline)
        """The key of ``by``, if it has a single group. Its name would be the value of every row."""
        self._factors = self._factor_names(parts)
        """The column's name for each label such as ``factor(arm)``."""
        self._term_names = {term_name([part]): self.term([part]) for part in parts if part.level is not None}
        """The spelling of each term with a level, such as ``Arm=Placebo`` for ``arm=placebo``."""

    def site(self, client: int) -> str:
        """Return the name of a client's site."""
        return self._sites.get(client) or site_name(self._job, client)

    def text(self, line: str) -> str:
        """Return a message with the names of its sites, and with the levels of its terms as the tables have them."""
        if self._term_names:
            longest_first = sorted(self._term_names, key=len, reverse=True)
            any_term = "|".join(map(re.escape, longest_first))
            whole_term = rf"(?<![\w.])(?:{any_term})(?!\w)"  # not within a longer name
            line = re.sub(whole_term, lambda match: self._term_names[match[0]], line)
        return with_site_names(line, self.site)

    def variable(self, label: str) -> str:
        """Return a column's name; an expression stays as it is."""
        column = self.columns.get(name_key(label))
        return name_of(column) if column else label

    def shown(self, label: str) -> str:
        """Return the name for readers, in which ``relevel(arm, "b")`` and ``factor(arm)`` are just the column."""
        return self._factors.get(label) or self.variable(label)

    def title(self, label: str) -> str:
        """Return a variable for a heading or an axis, with the user's label and unit."""
        return self.labels.title(self.shown(label))

    def noun(self, label: str) -> str:
        """Return a variable for a sentence, with the user's label."""
        return self.labels.noun(self.shown(label))

    def unit(self, label: str) -> str:
        """Return the unit of a variable; empty if it has none."""
        return self.labels.unit(self.shown(label))

    def value(self, label: str, key: str) -> str:
        """Return a value of a variable in words that stand alone, such as "Placebo" or "arm = 1"."""
        return self.labels.value(self.shown(label), self.level_of(label, key))

    def level_title(self, label: str, key: str) -> str:
        """Return a value with the user's label, for a place where its variable is named too."""
        return self.labels.level(self.shown(label), self.level_of(label, key))

    def level_of(self, label: str, key: str) -> str:
        """Spell a value of a variable as the files do."""
        name = name_key(self.shown(label))
        return OTHER if name == self._unnamed_groups else self.level(self._derived.get(name, name), key)

    def test(self, test: HypothesisTest) -> HypothesisTest:
        """Return the test of a term, named ``arm:age`` in place of ``factor(arm):age``."""
        name = f":{test.name}:"  # so that each variable of an interaction stands between colons
        for label, column in self._factors.items():
            name = name.replace(f":{label}:", f":{column}:")
        return test.model_copy(update={"name": name[1:-1]})

    def _factor_names(self, parts: Sequence[Part]) -> dict[str, str]:
        """Return the column of each expression that only codes it, unless two variables would get one name."""
        column_of = {part.variable: part.column for part in parts}
        uses = Counter(column_of.values())
        factors = {}
        for label, key in column_of.items():
            if key is None or key not in self.columns:
                continue
            is_expression = name_key(label) != key and name_key(label) not in self._derived
            if is_expression and uses[key] == 1:
                factors[label] = name_of(self.columns[key])
        return factors

    def level(self, column: str | None, key: str) -> str:
        """Spell a value for readers. ``column`` is ``None`` for an expression, and for the site as a variable."""
        summaries = self.columns.get(column or "", {})
        if is_categorical(summaries):
            return spelling(summaries, key)
        if column in self._worded_columns:
            return _WORDS.get(key, key)
        return with_site_names(key, self.site)

    def term(self, parts: Sequence[Part]) -> str:
        """Return the name of a coefficient."""
        return term_name([*map(self.spelt, parts)])

    def contrast(self, part: Part) -> str:
        """Return the comparison that a coefficient stands for."""
        part = self.labelled(part)
        if part.level is not None:
            return part.level if part.reference is None else f"{part.level} vs {part.reference}"
        if codes := self.two_codes(part.column or ""):
            return " vs ".join(self.labels.level(part.variable, self.level(part.column, key)) for key in codes)
        return f"function {part.basis}" if part.basis else "per unit"

    def two_codes(self, column: str) -> list[str]:
        """Return the values of a number that has only two, one unit apart, with the higher first; or else none."""
        summaries = self.columns.get(column, {})
        if has_levels(summaries) and not is_categorical(summaries):
            return [YES, NO]
        surveyed = [level.key for summary in summaries.values() for level in summary.levels]
        keys = set(map(value_key, self._described_levels.get(column, surveyed if has_levels(summaries) else ())))
        if len(keys) != 2 or not all(map(is_number, keys)):
            return []
        lower, higher = sorted(keys, key=float)
        return [higher, lower] if float(higher) - float(lower) == 1 else []

    def labelled(self, part: Part) -> Part:
        """Return a part with the name of its variable, and the user's labels for its levels."""
        part = self.spelt(part)
        levels = part.model_dump(include={"level", "reference"}, exclude_none=True)
        return part.model_copy(update={name: self.labels.level(part.variable, level) for name, level in levels.items()})

    def spelt(self, part: Part) -> Part:
        """Return a part with names in place of its keys."""
        fields = {"variable": self.shown(part.variable)}
        if part.level is not None:
            fields["level"] = self.level(part.column, part.level)
        if part.reference is not None:
            fields["reference"] = self.level(part.column, part.reference)
        return part.model_copy(update=fields)


def _with_telling_name(settings: StudyParameters, baseline: TableOne | None) -> str | None:
    by = settings.main.by
    if by is None or baseline is None or len(baseline.groups) != 1:
        return None
    return None if is_fixed(settings.main.variable(by), [settings.main.subset]) else name_key(by)
