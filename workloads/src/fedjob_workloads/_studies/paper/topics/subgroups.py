"""Report the effect of the treatment in each subgroup, as a table and a forest plot, with the tests of interaction.

The subgroups are the levels of a modifier. Their sizes are left to Table 1, which knows which of them it may show.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._report.numerals import p_clause, p_text
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Exhibit, Forest, ForestLine, Remark, TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.treatment_effects import DIFFERENCE, ArmFigure, ShownEffects, missing_legend
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.effects import Comparison, Modifier


class SubgroupFigure(ArmFigure):
    """A mean, risk or contrast within one subgroup."""

    variable: str
    """The variable that interacts with the treatment."""
    subgroup: str
    """Its level."""
    interaction_p: float | None = None
    """The p value of the test that the variable does not change the effect on the model's scale."""


SUBGROUPS: Final = RecordList(
    "subgroups",
    SubgroupFigure,
    "With `effect`: the means and contrasts within each level of each factor that interacts with the treatment.",
    keys=("term", "variable", "subgroup", "measure"),
    aliased=("standard_error",),
)
SUBGROUPS_CAPTION: Final = "Effects in subgroups"
_METHODS: Final = (
    "Effects in subgroups are from one model with interactions, averaged over the rows of each subgroup; "
    "interactions were tested on the scale of the model, without a correction for multiple tests."
)


def _write(words: Wording, paper: Paper) -> Passage | None:
    stored = words.result.effects
    if stored is None or not stored.modifiers:
        return None
    shown = ShownEffects(stored, words, paper)
    factors = [modifier for modifier in stored.modifiers if modifier.subgroups]
    exhibits: list[Exhibit] = []
    for arm in range(1, len(stored.arms)) if factors else ():
        exhibits += [_table(shown, factors, arm), *_forest(shown, factors, arm)]
    exhibits += [_remark(shown, modifier) for modifier in stored.modifiers if not modifier.subgroups]
    tests = (words.names.test(modifier.test) for modifier in stored.modifiers if modifier.test)
    further = [test for test in tests if test not in (paper.tests or ())]
    named = [test.model_copy(update={"name": f"{test.name} (any interaction)"}) for test in further]
    return Passage(
        records={SUBGROUPS: [record for modifier in factors for record in _records(shown, modifier)]},
        exhibits=exhibits,
        methods=[_METHODS] if factors else (),
        fields={"tests": (*(paper.tests or ()), *named)},
    )


def _records(shown: ShownEffects, modifier: Modifier) -> Iterator[SubgroupFigure]:
    names = shown.words.names
    variable = modifier.variable.variable
    p = modifier.test.p if modifier.test else None
    for subgroup in modifier.subgroups:
        level = names.level_of(variable, subgroup.level or "")
        for figure in shown.figures(subgroup):
            yield SubgroupFigure(variable=names.shown(variable), subgroup=level, interaction_p=p, **dict(figure))


def _contrasts(shown: ShownEffects, subgroup: Comparison, arm: int) -> list[ArmFigure]:
    """Return an arm's difference, if it has one, and last its effect on the model's scale."""
    level = shown.words.names.level_of(shown.stored.treatment.variable, shown.stored.arms[arm])
    measures = (DIFFERENCE, shown.paper.ratio)
    return [figure for figure in shown.figures(subgroup) if figure.level == level and figure.measure in measures]


def _level(shown: ShownEffects, modifier: Modifier, subgroup: Comparison) -> str:
    return shown.words.names.level_title(modifier.variable.variable, subgroup.level or "")


def _table(shown: ShownEffects, factors: list[Modifier], arm: int) -> TextTable:
    measures = [figure.measure for figure in _contrasts(shown, factors[0].subgroups[0], arm)]
    rows = []
    figures = []
    for modifier in factors:
        p = p_text(modifier.test.p) if modifier.test else "not tested"
        rows.append(table_row(shown.words.names.title(modifier.variable.variable), *[""] * len(measures), p))
        for subgroup in modifier.subgroups:
            contrasts = _contrasts(shown, subgroup, arm)
            figures += contrasts
            rows.append(table_row(_level(shown, modifier, subgroup), *map(shown.text, contrasts), is_indented=True))
    scope = " of all arms" if len(shown.arms) > 2 else ""
    return TextTable(
        caption=f"{SUBGROUPS_CAPTION}: {shown.arms[arm]} vs {shown.arms[0]}",
        columns=("Subgroup", *(f"{shown.heading(measure)} (95 % CI)" for measure in measures), "p for interaction"),
        rows=tuple(rows),
        legend=f"The test of interaction compares the {measures[-1]}s{scope}.{missing_legend(figures)}",
        is_printed=True,
    )


def _forest(shown: ShownEffects, factors: list[Modifier], arm: int) -> Iterator[Forest]:
    lines = []
    for modifier in factors:
        lines.append(ForestLine(label=shown.words.names.title(modifier.variable.variable)))
        for subgroup in modifier.subgroups:
            figure = _contrasts(shown, subgroup, arm)[-1]
            estimate, low, high = shown.scaled(figure)
            text = shown.text(figure) if estimate is None else ""
            level = _level(shown, modifier, subgroup)
            lines.append(ForestLine(label=level, estimate=estimate, low=low, high=high, text=text))
    if any(line.estimate is not None for line in lines):
        yield Forest(
            name="subgroups" if arm == 1 else f"subgroups-{arm}",
            caption=f"{SUBGROUPS_CAPTION}, {shown.arms[arm]} vs {shown.arms[0]}, with 95 % confidence intervals.",
            heading="Subgroup",
            measure=shown.heading(shown.paper.ratio or DIFFERENCE),
            lines=tuple(lines),
            is_ratio=shown.paper.ratio is not None,
        )


def _remark(shown: ShownEffects, modifier: Modifier) -> Remark:
    name = shown.words.names.noun(modifier.variable.variable)
    test = f" (test of interaction: {p_clause(modifier.test.p)})" if modifier.test else ""
    return Remark(text=f"The model lets the effect of {shown.treatment} vary with {name}{test}, without subgroups.")


TOPIC: Final = Topic(place=Place.EFFECTS, lists=(SUBGROUPS,), write=_write)
