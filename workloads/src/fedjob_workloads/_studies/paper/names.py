"""Spell the keys of a study's result as the files and the manifest do."""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

from fedjob_operator._core.state.clients import site_name
from fedjob_operator._report.characteristics import has_levels, name_of, spelling
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._schemas.study_result import HypothesisTest, Part, StudyResult, term_name, with_site_names
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import NO, YES, Kind

_WORDS: Final = {NO: "no", YES: "yes"}


class Names:
    """The names of a job's sites, columns and values."""

    def __init__(self, study: JobResults, result: StudyResult) -> None:
        self.columns = by_column(study.survey.sites)
        self._job = study.job
        self._sites = {site.client: site.name for site in study.survey.sites if study.survey.basis is None}
        described = result.baseline.characteristics if result.baseline else ()
        self._worded = {each.column for each in described if each.column and each.levels == (*_WORDS.values(),)}
        fitted = result.regression.coefficients if result.regression else ()
        self._factors = self._factor_names(result)
        self._levels = {
            term_name([at]): self.term([at]) for each in fitted for at in each.parts if at.level is not None
        }

    def site(self, client: int) -> str:
        """Return the name of a site. A survey of totals has none."""
        return self._sites.get(client) or site_name(self._job, client)

    def text(self, line: str) -> str:
        """Return a message with the names of its sites, and with the levels of its terms as the tables have them."""
        if keys := "|".join(map(re.escape, sorted(self._levels, key=len, reverse=True))):
            line = re.sub(rf"(?<![\w.])(?:{keys})(?!\w)", lambda match: self._levels[match[0]], line)
        return with_site_names(line, self.site)

    def variable(self, label: str) -> str:
        """Return a column's name; an expression stays as it is."""
        column = self.columns.get(name_key(label))
        return name_of(column) if column else label

    def shown(self, label: str) -> str:
        """Return the name for readers, in which ``relevel(arm, "b")`` and ``factor(arm)`` are just the column."""
        return self._factors.get(label) or self.variable(label)

    def test(self, test: HypothesisTest) -> HypothesisTest:
        """Return the test of a term with `shown` names."""
        name = test.name
        for label, column in self._factors.items():
            name = f":{name}:".replace(f":{label}:", f":{column}:")[1:-1]
        return test.model_copy(update={"name": name})

    def _factor_names(self, result: StudyResult) -> dict[str, str]:
        """Return the column of each expression that only codes it, unless two variables would get one name."""
        parts = [at for each in (result.regression.coefficients if result.regression else ()) for at in each.parts]
        sources = {at.variable: at.column for at in parts}
        uses = Counter(sources.values())
        return {
            label: name_of(self.columns[key])
            for label, key in sources.items()
            if key is not None and key in self.columns and uses[key] == 1 and name_key(label) != key
        }

    def level(self, column: str | None, key: str) -> str:
        """Return a value of a column, of an expression, or of ``.site``."""
        if any(part.kind is Kind.CATEGORY for part in self.columns.get(column or "", {}).values()):
            return spelling(self.columns[column or ""], key)
        return _WORDS.get(key, key) if column in self._worded else with_site_names(key, self.site)

    def term(self, parts: Sequence[Part]) -> str:
        """Return the name of a coefficient."""
        return term_name([*map(self.spelt, parts)])

    def contrast(self, part: Part) -> str:
        """Return the comparison that a coefficient stands for."""
        part = self.spelt(part)
        if part.level is not None:
            return part.level if part.reference is None else f"{part.level} vs {part.reference}"
        if has_levels(self.columns.get(part.column or "", {})):
            return f"{self.level(part.column, YES)} vs {self.level(part.column, NO)}"
        return f"function {part.basis}" if part.basis else "per unit"

    def spelt(self, part: Part) -> Part:
        """Return a part with names in place of its keys."""
        keys = {"level": part.level, "reference": part.reference}
        levels = {field: self.level(part.column, key) for field, key in keys.items() if key is not None}
        return part.model_copy(update={"variable": self.shown(part.variable), **levels})
