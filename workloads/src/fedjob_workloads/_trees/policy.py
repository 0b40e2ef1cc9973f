"""A site's rules for boosted trees, and the description of what their histograms show.

To grow a tree, a site sends a histogram of each column for each node. Deep nodes have few rows, so a histogram can
show single patients. A site therefore takes part only if its policy lists the model explicitly. Sites and the
coordinator's forecast load this part; it reads no file.
"""

from collections.abc import Collection, Iterator
from typing import Final

from typing_extensions import override

from fedjob_protocol._policy.output import Output, OutputGroup
from fedjob_protocol._policy.terms import BUILT_IN, Consents, Objection, SiteTerms
from fedjob_protocol._policy.workload import WorkloadPolicy
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._trees.parameters import BOOSTING, TREES

_TRAINER: Final = BUILT_IN + TREES
_BIN_COUNTS: Final = "of each column of numbers, how many rows lie in intervals that the server chooses"
_HISTOGRAMS: Final = (
    "histograms: for each interval or category of each column, the number of rows, and sums that tell their outcomes"
)
_OUTPUTS: Final = OutputGroup[ClientConfig](
    title="Boosted trees",
    introduction=f"These messages have the task `query`. Your policy has to list `{_TRAINER}` in `trainers`.",
    name_heading="step",
    outputs=(
        Output(
            name="before the first tree",
            content=f"The client sends, {_BIN_COUNTS}.",
            limits="`allowQuantiles`",
            lines=lambda _: [f"before the first tree: {_BIN_COUNTS}"],
        ),
        Output(
            name="each node of each tree",
            content=f"The client sends {_HISTOGRAMS}. They [can show single rows](what-leaves.md#boosted-trees).",
            limits="`minCell` does not limit them. A site demands secure aggregation, or `allowSmallGroups`.",
            lines=lambda _: [f"for each node of each tree, {_HISTOGRAMS}"],
        ),
    ),
)


class TreePolicy(WorkloadPolicy):
    """The policy for jobs with the model ``trees`` or the algorithm Boosting."""

    outputs = _OUTPUTS
    explanation = "models of many decision trees that predict an outcome"
    shares_model = True
    draft_comment = f"Boosted trees need {_TRAINER} among the trainers. Their histograms can show single rows."

    @override
    def objections(self, job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
        if not _has_tree_model(job):
            yield Objection(f"algorithms: {BOOSTING} runs only with the built-in model {TREES}; use that")
            return
        if _TRAINER not in terms.trainers:
            remedy = "to accept that, add it to trainers in the site's policy"
            yield Objection(f"trainers: '{_TRAINER}' is not allowed here: histograms can show single rows; {remedy}")
        if job.site_algorithm.name != BOOSTING:
            yield Objection(f"algorithms: the model {TREES} runs only with {BOOSTING}; remove spec.strategy")
        if terms.consents is None:
            return  # the site refuses the table, with a remedy of its own
        if not terms.consents.quantiles:
            problem = "trees count the values below thresholds that the server chooses"
            remedy = "use another model, or allow that in the site's policy"
            yield Objection(f"statistics.allowQuantiles: {problem}; {remedy}")
        if not terms.consents.small_groups and not secure_aggregation(job.privacy):
            problem = "without secure aggregation, the histograms of trees show single rows of this site"
            remedy = "add spec.privacy.secureAggregation, or state the exception in the site's policy"
            yield Objection(f"statistics.allowSmallGroups: {problem}; {remedy}")

    @override
    def purpose(self, job: ClientConfig, aim: str, terms: SiteTerms | None) -> Iterator[str]:
        if _has_tree_model(job):
            yield f"It grows boosted decision trees{aim}. Each round adds one, or one for each of several classes."

    @override
    def sent(self, job: ClientConfig, consents: Consents) -> Iterator[str]:
        return _OUTPUTS.lines(job)

    @override
    def risks(self, job: ClientConfig) -> Iterator[str]:
        if secure_aggregation(job.privacy):
            yield "Histograms have intervals with a single row. Their totals show that row's outcome, but not its site."
            yield "A coordinator can choose nodes that hold one row, and then reads the interval of each of its values."
            yield "A category or a range of values that only this site has gives the site away too."
        else:
            yield (
                "Histograms can show single rows of this site: the outcome, and the interval or category of each value."
            )
            yield "This happens in every job, since deep nodes have few rows. minCell does not limit it."
        yield "The model has the edges of the intervals, and for each node the number of its rows over all sites."

    @override
    def trainer_warnings(self, trainers: Collection[str]) -> Iterator[str]:
        if _TRAINER in trainers:
            yield f"jobs may get histograms for trees, which can show single rows ({_TRAINER} in trainers)"


def _has_tree_model(job: ClientConfig) -> bool:
    """Return whether a job has the built-in model. A custom trainer may call its own model "trees" too."""
    return job.trainer is None and job.model.name == TREES


POLICY: Final = TreePolicy()
