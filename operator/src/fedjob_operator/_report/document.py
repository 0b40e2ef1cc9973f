"""The content of a report, and the schema of its JSON. Small counts are already hidden, so no format can show them.

Read `Report`, at the end, first. Fields with ``exclude`` serve only the web page. The JSON goes to users and to sites,
and pickles of `fedjob.Report` name these classes, so the released ones stay here, also those that only one workload
fills. A workload declares a new field in its own subclass of `Report`.

Table 1 describes each column of the data, as in a medical paper. A study is a job that fits a formula. Its ``by`` names
the variable whose groups, the arms, are compared, and a ``crude`` coefficient is not adjusted for the other variables.
In a local baseline, each site also trains a model ``alone``. `Answer` is the pydantic base class of all these parts.
"""

import re
from datetime import datetime
from typing import Any, Final

from pydantic import Field

from fedjob_protocol._records.local_baseline import Confusions, Rocs
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.algorithms import Result
from fedjob_protocol.wire import Answer, is_absent

HIDDEN: Final = "hidden, as it would give a small count away"
DRAWN: Final = "drawn as a curve"
CRUDE_LEGEND: Final = "A crude estimate is from the same rows, without the other terms."


class Cell(Answer):
    """A count, or a mean with its standard deviation. A cell with neither is hidden."""

    count: int | None = None
    percent: float | None = None
    mean: float | None = None
    standard_deviation: float | None = None
    is_partial: bool = False
    """True for a total that leaves out the sites whose cell is hidden."""

    @property
    def is_hidden(self) -> bool:
        """True if the cell shows no figure."""
        return self.count is None and self.mean is None


class Row(Answer):
    """A line of a table by site."""

    name: str
    sites: dict[str, Cell]
    overall: Cell
    decimals: int = Field(default=0, exclude=True)


class Variable(Answer):
    """A column of the files in Table 1. It has either one line of `numbers`, or a line for each of its `levels`."""

    name: str
    numbers: Row | None = None
    levels: tuple[Row, ...] = ()
    missing: Row

    @property
    def hidden_sites(self) -> set[str]:
        """The sites whose mean or whose count of some level is hidden."""
        rows = (self.numbers,) if self.numbers else self.levels
        return {site for row in rows for site, cell in row.sites.items() if cell.is_hidden}


class Coefficient(Answer):
    """An estimate on the scale of the linear predictor, with its 95 % interval and p value if the fit gives them."""

    term: str
    estimate: float | None = None
    standard_error: float | None = None
    low: float | None = None
    high: float | None = None
    p: float | None = None
    reason: str | None = Field(default=None, exclude_if=is_absent)
    """The reason why there is no estimate."""
    column: str | None = Field(default=None, exclude=True)
    """The name of the term's column; ``None`` for the intercept."""
    contrast: str = Field(default="", exclude=True)
    is_spline: bool = Field(default=False, exclude=True)
    level: str | None = Field(default=None, exclude=True)
    reference: str | None = Field(default=None, exclude=True)
    """The category with which `level` is compared, for a main effect of a formula."""


class Metrics(Answer):
    """Metrics of the final model; hidden ones are absent."""

    measured_on: str
    overall: dict[str, float]
    sites: dict[str, dict[str, float]]
    auc_interval: tuple[float, float] | None = Field(default=None, exclude_if=is_absent)
    """The 95 % interval of the overall AUC."""


class RocPoint(Answer):
    """A point of the ROC curve: the rates at one threshold."""

    specificity: float
    sensitivity: float


class RiskGroup(Answer):
    """A point of the calibration curve: rows with similar predictions, and their share of events."""

    rows: int
    predicted: float
    observed: float


class RowFlow(Answer):
    """The way of all rows from the files into a formula. Hidden counts are ``None``."""

    offered: int | None
    outside_subset: int | None
    eligible: int | None
    incomplete: int | None
    missing: dict[str, int | None]
    """The incomplete rows by variable. A row may count several times."""
    analysed: int | None
    """Hidden only in a further model of a plan, whose rows are nearly those of another."""
    events: int | None
    joins_exclusions: bool = Field(default=False, exclude_if=is_absent)
    """True if a project withholds how many of the rows that are left out are outside the subset."""


class ProjectSample(Answer):
    """A job's project, and the rows of the sites' sources that its sample leaves out. Hidden counts are ``None``."""

    name: str
    subset: str | None
    complete: tuple[str, ...]
    """The columns in which every row of the sample has a value."""
    outside_subset: int | None
    incomplete: int | None
    missing: dict[str, int | None]
    """The incomplete rows by column. A row may count several times."""
    few_gaps: int | None = 0
    """The further rows that sites have left out, since few of their patients lack the same values of listed models."""
    withdrawn: int | None
    """The rows of patients who have withdrawn, and of those who are left out to hide that change."""
    is_exception: bool
    """True if the sites have allowed small groups in this job."""


class ArmCell(Answer):
    """A count, a mean or a median in one group. A cell with none of them is hidden."""

    count: int | None = None
    percent: float | None = None
    mean: float | None = None
    standard_deviation: float | None = None
    median: float | None = None
    lower_quartile: float | None = None
    upper_quartile: float | None = None


class ArmRow(Answer):
    """A line of the table by arm."""

    name: str
    groups: dict[str, ArmCell]
    overall: ArmCell
    decimals: int = Field(default=0, exclude=True)


class ArmVariable(Answer):
    """A variable in the table by arm."""

    name: str
    role: str
    numbers: ArmRow | None = None
    levels: tuple[ArmRow, ...] = ()
    missing: ArmRow
    standardised_difference: float | None = None


class ArmTable(Answer):
    """Table 1 of a formula. Without ``by``, it has no groups."""

    by: str | None
    rows: ArmRow
    events: ArmRow | None
    variables: tuple[ArmVariable, ...]


class FittedModel(Answer):
    """A formula, and the statistics of its fit."""

    name: str
    formula: str
    subset: str | None
    event: str | None
    version: str
    errors: str | None = None
    clusters: int | None = None
    parameters: int | None = None
    deviance: float | None = None
    null_deviance: float | None = None
    residual_deviation: float | None = None
    site_deviation: float | None = None
    """The standard deviation of the random intercepts."""


class CurvePoint(Answer):
    """A Kaplan-Meier curve from one time on."""

    time: float
    survival: float
    standard_error: float | None = None
    low: float | None = None
    high: float | None = None
    at_risk: int | None = None
    events: int | None = None


class AtRisk(Answer):
    """The number at risk at a round time."""

    time: float
    count: int | None


class GroupSurvival(Answer):
    """The survival of one group. A group of few rows has no points."""

    group: str
    median: float | None = None
    median_low: float | None = None
    median_high: float | None = None
    events: int | None = None
    time_at_risk: float | None = None
    points: tuple[CurvePoint, ...] = ()
    at_risk: tuple[AtRisk, ...] = ()


class SiteEffects(Answer):
    """One coefficient of ``by`` at each site."""

    term: str
    sites: dict[str, Coefficient]
    common: Coefficient | None
    random: Coefficient | None
    test: HypothesisTest | None
    i_squared: float | None
    tau_squared: float | None


class FineTuning(Answer):
    """The base of a fine-tuned model, and how it was trained."""

    base: str
    revision: str | None
    digest: str | None
    settings: dict[str, bool | int | float | str]


class RoundMetrics(Answer):
    """The overall metrics of one round."""

    round: int
    metrics: dict[str, float]


class TreeMetrics(Answer):
    """The overall metrics of a model's first rounds."""

    rounds: int
    metrics: dict[str, float]


class ColumnImportance(Answer):
    """The contribution of one column's splits to boosted trees."""

    column: str
    gain: float
    """The sum of the gains of the column's splits, which XGBoost calls total_gain."""
    percent: float
    """The column's share of the gain of all columns."""
    splits: int


class Trees(Answer):
    """Boosted trees. Rounds include those of an earlier model."""

    rounds: int
    """The number of rounds in the model that the report describes."""
    rounds_built: int
    trees_per_round: int
    settings: dict[str, int | float]
    objective: str | None
    """The metric that chose the model."""
    curve: tuple[TreeMetrics, ...]
    importance: tuple[ColumnImportance, ...]
    """All columns, from the highest gain down."""

    @property
    def used(self) -> list[ColumnImportance]:
        """The columns that have a split."""
        return [column for column in self.importance if column.splits]


class ComparedFigure(Answer):
    """A metric of both models at one site, with 95 % intervals where they can be computed."""

    federated: float
    alone: float
    difference: float
    """The federated model's value less that of the model trained alone."""
    federated_interval: tuple[float, float] | None = None
    alone_interval: tuple[float, float] | None = None
    difference_interval: tuple[float, float] | None = None


class AloneRound(Answer):
    """The deciding metric of both models after one round."""

    round: int
    federated: float
    alone: float


class SiteBaseline(Answer):
    """The federated model against the one that a site has trained alone."""

    site: str
    verdict: str
    metric: str | None = None
    """The name of the metric that the verdict rests on."""
    problem: str | None = None
    """The reason why the site is not compared."""
    is_hidden: bool = False
    rounds_alone: int | None = None
    rounds_counted: int | None = None
    """The number of rounds in which the site's update counted."""
    metrics: dict[str, ComparedFigure] = Field(default={})
    confusion: Confusions | None = None
    roc: Rocs | None = None
    history: tuple[AloneRound, ...] = ()


class LocalBaseline(Answer):
    """The results of ``training.localBaseline``."""

    summary: str
    sites: tuple[SiteBaseline, ...]
    classes: tuple[str, ...]
    """The names of the rows and columns of the confusion matrices."""
    caveats: tuple[str, ...]


class Report(Answer):
    """The results of a complete job. Parts that do not apply are empty."""

    job: str
    """The job's name."""
    title: str
    """The heading of the report."""
    finished_at: datetime
    """The time at which the job ended."""
    round: int
    """The round of the model that the report describes."""
    digest: str
    """The digest of that model."""
    min_cell: int
    """The smallest count above 0 that is shown."""
    rows: tuple[Row, ...]
    """Training rows, then those that are held out or left out."""
    table1: tuple[Variable, ...]
    """The characteristics by site. For a formula, Table 1 by group is in `baseline`."""
    ratio: str | None
    """The meaning of ``exp(estimate)``, such as an odds ratio or a hazard ratio."""
    coefficients: tuple[Coefficient, ...]
    """The adjusted estimates. A model that was trained by averaging has no intervals."""
    caveats: tuple[str, ...]
    """The sentences below the coefficients that state their limits."""
    metrics: Metrics
    """The overall metrics, and the rounded ones of each site."""
    roc: tuple[RocPoint, ...]
    """The points of the ROC curve."""
    calibration: tuple[RiskGroup, ...]
    """The points of the calibration curve."""
    warnings: tuple[str, ...]
    """The warnings about the data and the fit."""
    notes: tuple[str, ...]
    """Further remarks on the results."""
    methods: str
    """The paragraph on the methods."""
    site_count: int = Field(default=0, exclude=True)
    project: ProjectSample | None = Field(default=None, exclude_if=is_absent)
    """In a project: its sample, and the rows that it leaves out."""
    privacy: dict[str, Any] | None = Field(default=None, exclude_if=is_absent)
    """The job's protection, if it has any."""
    omissions: tuple[str, ...] | None = Field(default=None, exclude_if=is_absent)
    """The sentences that say which parts the job's privacy settings rule out."""
    results: tuple[Result, ...] | None = Field(default=None, exclude_if=is_absent)
    """The tables, curves and texts of the algorithm, which decides alone what they show."""
    survival: tuple[GroupSurvival, ...] = ()
    """The Kaplan-Meier curve of each group, or of ``all``. A median that is not reached is ``None``."""
    model: FittedModel | None = Field(default=None, exclude_if=is_absent)
    """The fitted formula of a study."""
    flow: RowFlow | None = Field(default=None, exclude_if=is_absent)
    """The numbers of a study's flow diagram."""
    baseline: ArmTable | None = Field(default=None, exclude_if=is_absent)
    """Table 1 of a study."""
    crude: tuple[Coefficient, ...] | None = Field(default=None, exclude_if=is_absent)
    """The estimate of each main effect without the other terms."""
    thresholds: tuple[Coefficient, ...] | None = Field(default=None, exclude_if=is_absent)
    """The thresholds of an ordinal model."""
    tests: tuple[HypothesisTest, ...] | None = Field(default=None, exclude_if=is_absent)
    """The tests of interactions, and of terms with several coefficients."""
    log_rank: HypothesisTest | None = Field(default=None, exclude_if=is_absent)
    """The log-rank test between the groups."""
    proportional_hazards: tuple[HypothesisTest, ...] | None = Field(default=None, exclude_if=is_absent)
    """The tests of proportional hazards."""
    site_effects: tuple[SiteEffects, ...] | None = Field(default=None, exclude_if=is_absent)
    """The estimates of each site, their common and random means, and the test of heterogeneity."""
    titles: dict[str, str] | None = Field(default=None, exclude_if=is_absent)
    """The labels or units that the files give their columns."""
    history: tuple[RoundMetrics, ...] | None = Field(default=None, exclude_if=is_absent)
    """For a training: the rounded overall metrics of up to 50 rounds."""
    training_history: tuple[RoundMetrics, ...] | None = Field(default=None, exclude_if=is_absent)
    """For a training: the clients' rounded mean training loss in up to 50 rounds, unless privacy hides it."""
    settings: dict[str, bool | int | float | str] | None = Field(default=None, exclude_if=is_absent)
    """For a training: its data set, model, local training, strategy and clients, by their names in the manifest."""
    fine_tuning: FineTuning | None = Field(default=None, exclude_if=is_absent)
    """The pretrained model and its settings."""
    trees: Trees | None = Field(default=None, exclude_if=is_absent)
    """The size, learning curve and column importance of boosted trees."""
    local_baseline: LocalBaseline | None = Field(default=None, exclude_if=is_absent)
    """The comparison with the models that the sites have trained alone."""
    unit: str = Field(default="rows", exclude=True)
    """The word for what the tables count: rows, images or texts."""
    time: str = Field(default="", exclude=True)
    """The name of the survival time."""
    predictor: str = Field(default="", exclude=True)
    """The scale of the intercept, if it is not that of the outcome."""
    has_model: bool = Field(default=True, exclude=True)

    @property
    def terms(self) -> list[Coefficient]:
        """The coefficients without the intercept."""
        return [coefficient for coefficient in self.coefficients if coefficient.column is not None]

    @property
    def listed_terms(self) -> list[Coefficient]:
        """The lines of the table of estimates. A workload's report may join several terms in one."""
        return self.terms

    @property
    def all_tests(self) -> dict[str, tuple[HypothesisTest, ...]]:
        """The tests by their key in JSON."""
        return {
            "tests": self.tests or (),
            "logRank": (self.log_rank,) if self.log_rank else (),
            "proportionalHazards": self.proportional_hazards or (),
            "siteEffects": tuple(effects.test for effects in self.site_effects or () if effects.test),
        }

    def level_title(self, column: str, level: str) -> str:  # noqa: ARG002
        """Return a value of a column for readers. A workload's report may have labels."""
        return level

    def term_title(self, term: Coefficient) -> str:
        """Return a term for a figure, with the comparison that it stands for."""
        return f"{term.column}, {term.contrast}"

    def printed_term(self, term: Coefficient) -> str:
        """Return a term for a terminal."""
        return term.term

    def titled(self, column: str) -> str:
        """Return a column's name with its label or unit; only the label if that has the name."""
        title = (self.titles or {}).get(column)
        if not title:
            return column
        name_as_word = rf"(?<![\w/]){re.escape(column)}(?![\w/])"  # but not within a unit, as the m of kg/m
        if re.search(name_as_word, title, re.IGNORECASE):
            return title
        has_brackets = "(" in title
        return f"{column}: {title}" if has_brackets else f"{column} ({title})"
