"""Everything that the engine sends from a site, whatever the workload. Declare a new kind of message here.

Each output has its row in the manual, which ``make generate`` writes, and a function that words it for one job. The
consent screen, ``fedjob-client check`` and the audit log all print `what_leaves` and `caveats`, so these depend on no
row of the site. A workload declares its own outputs in its ``policy.py``.

Each group below follows the functions that word its outputs. A function yields no line if the job does not get that
output. The names in backticks, such as ``join``, are the values of ``task`` in the audit log.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from fedjob_protocol._messages.report_privacy import tells_non_finite_step
from fedjob_protocol._policy.output import Output, OutputGroup
from fedjob_protocol._policy.terms import Consents
from fedjob_protocol._policy.workload import all_policies, policy_of
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._records.local_baseline import CONFUSION, ROC
from fedjob_protocol._registry.builtin import STRATEGIES, WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._statistics.screening import hides_rows, is_screened
from fedjob_protocol.config import ClientConfig

_NEWTON: Final = "Newton"
_UPDATE: Final = "the change that this site's rows make to the model"


@dataclass(frozen=True, slots=True, kw_only=True)
class JobAtSite:
    """The facts of a permitted job and of a site's policy that decide what is sent."""

    job: ClientConfig
    evaluates: bool
    has_table: bool
    has_examples: bool
    """True if the data are images or texts."""
    sends_statistics: bool
    """True if the policy has the field ``statistics``."""
    consents: Consents
    min_cell: int
    """Fewest patients that a value needs to be told."""
    metrics: Sequence[str] | None
    """Names of the metrics that the site reports; ``None`` stands for all."""
    sends_error_messages: bool
    has_pod: bool = False
    """True if the job trains in a pod of its own."""

    @property
    def privacy(self) -> Privacy:
        """The job's protection, which may be empty."""
        return self.job.privacy or Privacy()

    @property
    def is_screened(self) -> bool:
        """True in a project whose sites judge an analysis together."""
        return is_screened(self.job.project, self.job.privacy)

    @property
    def hides_rows(self) -> bool:
        """True if the number of rows leaves only masked."""
        return hides_rows(self.job.project, self.job.site_algorithm.name, self.job.privacy)

    @property
    def surveys_columns(self) -> bool:
        """True if the site summarises a table's columns. With differential privacy, it tells only its size."""
        return self.has_table and not self.privacy.differential


def what_leaves(facts: JobAtSite) -> Iterator[str]:
    """Yield a line for each kind of figure that a job gets from a site, roughly in the order of sending."""
    yield from _JOINING.lines(facts)
    yield from _SCREENING.lines(facts)
    yield from _SURVEY.lines(facts)
    consents = replace(facts.consents, small_groups=True) if facts.min_cell == 1 else facts.consents
    yield from policy_of(facts.job).sent(facts.job, consents)  # the workload's own outputs
    yield from _OTHER_ALGORITHMS.lines(facts)
    yield from _TRAINING.lines(facts)
    yield from _ANY_TIME.lines(facts)


def caveats(facts: JobAtSite) -> Iterator[str]:
    """Yield the sentences that follow the list of `what_leaves`."""
    if facts.job.keeps_comparison:  # training.localBaseline in a private job
        yield "The model that this site trains alone stays here, and so do its figures and the verdict."
    yield from small_group_risks(facts)


def small_group_risks(facts: JobAtSite) -> Iterator[str]:
    """Yield the caveats on statistics that cover few patients."""
    if facts.is_screened:
        yield f"In this project, masked sums may cover fewer than {facts.min_cell} of this site's patients."
    if facts.consents.small_groups:
        yield f"The policy allows groups of fewer than {facts.min_cell} rows, whose figures can show single patients."
        yield "With allowSmallGroups, they can show the values of a row that is alone in its class or category."
    elif facts.min_cell == 1:
        yield "With a minCell of 1, these figures can show the values of single rows."


def all_outputs() -> list[OutputGroup[Any]]:
    """Return the outputs of the engine and of all workloads, in the order of the manual."""
    of_workloads = [policy.outputs for policy in all_policies() if policy.outputs is not None]
    return [_JOINING, _SCREENING, _SURVEY, _TRAINING, *of_workloads, _OTHER_ALGORITHMS, _ANY_TIME]


def has_model(job: ClientConfig) -> bool:
    """Return false for a job that only adds up figures, and so has nothing to evaluate."""
    return job.trainer is not None or job.model.name != "none"


def _metric_names(allowed: Sequence[str] | None) -> str:
    """Name the metrics that a site reports, given ``report.metrics`` of its policy."""
    if allowed is None:
        return "all"
    return ", ".join(allowed) or "none"


def _membership(_: JobAtSite) -> Iterator[str]:
    yield "in a federation: the site's public key, the keys that it confirms, its offer, and its answer to the job"


def _registration(facts: JobAtSite) -> Iterator[str]:
    rows = "" if facts.hides_rows else "the number of rows, "
    yield f"{rows}the time of the work, the type of the processor and the software's version"


def _column_names(facts: JobAtSite) -> Iterator[str]:
    is_surveyed = facts.has_table or facts.has_examples
    if not is_surveyed:
        yield "the numbers of columns and classes, and the columns' names or their hashes, if there are any"


def _initial_model(facts: JobAtSite) -> Iterator[str]:
    content = "numbers" if facts.job.project else "tensors"  # a project's steward need not be a programmer
    yield f"if this site is asked to create it: the initial model, and the types of its {content}"


def _pretrained_files(facts: JobAtSite) -> Iterator[str]:
    if facts.job.trainer and is_script(facts.job.trainer):
        yield "with it, for a model of transformers: its settings and its tokenizer's, and a hash of the vocabulary"


_JOINING: Final = OutputGroup[JobAtSite](
    title="When the site joins",
    name_heading="`task`",
    outputs=(
        Output(
            name="`federation`, `catalogue`, `decision`",
            content=(
                "In a federation, these carry your public key, the list of keys that you confirm, [what you "
                "offer](policy.md), and your answer to each job."
            ),
            limits=(
                "Apart from the offer in your policy, only a rounded number of rows comes from your file. They "
                "also tell whether your file can be read and, after your approval, the rule that refuses a job."
            ),
            lines=_membership,
        ),
        Output(
            name="`join`",
            content=(
                "The client sends the number of training rows, whether they are a table, whether it has a CPU or "
                "a GPU, and under secure aggregation your public key. With `require.secureAggregation`, it also sends "
                "the public keys that you list, and how many of them a sum needs."
            ),
            limits="`minRows`",
            lines=_registration,
        ),
        Output(
            name="`join`, with the dataset `csv`",
            content=(
                "The client sends the numbers of columns and classes, and the names of the columns, so that their "
                "order can be matched."
            ),
            limits="Without `statistics`, it sends only hashes of the names. A server can still guess a name.",
            lines=_column_names,
        ),
        Output(
            name="`init`, from one site only",
            content="The client sends the initial model, which of its tensors are statistics, and their types.",
            limits="No constant or excluded tensor is sent.",
            lines=_initial_model,
        ),
        Output(
            name="`init`, for a script's model of transformers or PEFT",
            content=(
                "The client sends the configuration of the model, and the settings of its tokenizer or processor, "
                "including the special tokens and the chat template. Of the vocabulary and other added tokens, it "
                "sends only hashes."
            ),
            limits=(
                "At most 128 KiB, without paths. The names of the classes and of the base are sent only if the job's "
                "script or arguments state them. A setting that the script computes from your rows is sent."
            ),
            lines=_pretrained_files,
        ),
    ),
)


def _screening_terms(facts: JobAtSite) -> Iterator[str]:
    if facts.is_screened:
        yield "the site's limits, a digest of the project's analyses, and whether the cohort has changed since the last"


def _screening_counts(facts: JobAtSite) -> Iterator[str]:
    if facts.is_screened:
        yield "before the verdict, masked: small counts of the patients in each group, and flags for the site's rules"


def _sample_counts(facts: JobAtSite) -> Iterator[str]:
    if facts.is_screened:
        yield "masked: the numbers of rows that the cohort leaves out, and rounded quartiles of the cohort's columns"
    elif facts.job.project:
        yield "the numbers of rows that the cohort leaves out, and whether you have granted an exception"


_SCREENING: Final = OutputGroup[JobAtSite](
    title="In a project",
    introduction=(
        "In a project of three or more sites, the sites [screen each analysis](projects.md) before any other "
        "sum leaves. These messages have the task `survey`. The sections below then apply with two differences: "
        "your number of rows leaves only masked, and `minCell` [may count all sites together](projects.md)."
    ),
    name_heading="about",
    outputs=(
        Output(
            name="your terms",
            content=(
                "The client sends `minCell`, `minRows` and `maxParameterRatio`, the number and a digest of the "
                "accepted analyses, whether patients have left or joined the cohort since the last one, and "
                "whether you have granted an exception or lifted a pause. It then tells the verdict."
            ),
            limits="The verdict follows from the totals, so it is the same at all sites.",
            lines=_screening_terms,
        ),
        Output(
            name="the groups of the analysis",
            content=(
                "The client sends masked counts of patients, and masked flags: whether a group is too small without "
                "your site, is empty, or varies, whether a model's column has missing values, and whether one of your "
                "own rules or earlier jobs objects. A trial of a listed analysis sends the same, and nothing after it."
            ),
            limits="Counts stop at what the limits need. The hub and the sites read the totals, also after a refusal.",
            lines=_screening_counts,
        ),
        Output(
            name="the cohort",
            content=(
                "The client sends the masked numbers of rows that were offered, eligible, complete, or left out for "
                "few gaps or after a withdrawal, and masked rounded quartiles by which the sites are compared. The "
                "rows that lack a column of `complete` are also counted by column. With one or two sites, the numbers "
                "leave without masks."
            ),
            limits="They leave only after the analysis is accepted.",
            lines=_sample_counts,
        ),
    ),
)


def _file_summary(facts: JobAtSite) -> Iterator[str]:
    if facts.surveys_columns:
        yield "of the file: the numbers of rows used and left out, the label's settings, and guesses about its format"
    elif facts.has_table:
        yield "of the file: the number of rows, but no figure of a column"


def _column_summaries(facts: JobAtSite) -> Iterator[str]:
    if facts.surveys_columns:
        columns = "each column in privacy.columns" if facts.privacy.secure_aggregation else "each column"
        yield f"of {columns}: name, kind, missing values, and whether it gives the label away"


def _number_summaries(facts: JobAtSite) -> Iterator[str]:
    if facts.surveys_columns:
        yield "of a column of numbers: the count and the sums that give its mean and spread"


def _category_summaries(facts: JobAtSite) -> Iterator[str]:
    if facts.is_screened:
        yield "of a column of categories: the count of each declared value, also if it is rare at this site"
    elif facts.surveys_columns:
        yield "of a column of categories: its common values with their counts, and whether it has rare ones"


def _patient_counts(facts: JobAtSite) -> Iterator[str]:
    if facts.surveys_columns:
        yield "if a column identifies patients: whether some have several rows, and roughly how many, but no id"


def _titles_and_flags(facts: JobAtSite) -> Iterator[str]:
    if facts.surveys_columns:
        yield "a column's title or unit, the range of a few codes, and flags for codes such as 999, names or dates"


def _comparison(facts: JobAtSite) -> Iterator[str]:
    if not facts.privacy.secure_aggregation or facts.privacy.differential:
        return
    if facts.has_table:
        yield "masked flags: which columns and classes differ from the totals, and which labels count as negative"
    elif facts.has_examples:
        yield "masked flags: which classes this site lacks, and whether some examples cannot be used"


def _example_counts(facts: JobAtSite) -> Iterator[str]:
    if not facts.has_examples:
        return
    job = facts.job
    has_classes = job.trainer is not None or not model_traits(job.model.name).generates_text
    if has_classes and not facts.privacy.differential:
        yield f"the number of examples in each class that has at least {facts.min_cell}, with its name"
    yield "the numbers of files or rows that cannot be used, but no name of a file"


_SURVEY: Final = OutputGroup[JobAtSite](
    title="The data check before round 1",
    introduction=(
        "A job on tables first [checks them](../studies/survey.md), to match the columns and to find "
        "mistakes. These messages have the task `survey`. The server stores the answer under your site's "
        "name. Under secure aggregation, it can read only the totals and your number of rows."
    ),
    name_heading="about",
    outputs=(
        Output(
            name="the file",
            content=(
                "The client sends the numbers of rows, your settings for the label, the names in `ignore` that "
                "the file lacks, and its guesses about the file's format."
            ),
            limits="No row is sent.",
            lines=_file_summary,
        ),
        Output(
            name="each column",
            content=(
                "The client sends the name, the kind, the number of missing values, and whether the column gives "
                "the label away."
            ),
            limits="For dates, identifiers and free text, it sends only the name and the kind.",
            lines=_column_summaries,
        ),
        Output(
            name="a column of numbers",
            content="The client sends the count, the sum, and the sum of squares.",
            limits="No minimum or maximum is sent.",
            lines=_number_summaries,
        ),
        Output(
            name="a column of categories",
            content=(
                "The client sends the common values with their counts, whether there are rare values, and whether "
                "all rare values are in a list from the server."
            ),
            limits="No value that fewer than `minCell` rows have is sent.",
            lines=_category_summaries,
        ),
        Output(
            name="patients, with [`group`](disclosure.md#patients-with-several-rows)",
            content=(
                "The client sends that it counts patients, and whether some have several rows. It also sends the "
                "most rows per patient in any small group, such as those with a missing value, rounded up to a power "
                "of two."
            ),
            limits="No id is sent. Wherever this page speaks of `minCell` rows, the client counts patients.",
            lines=_patient_counts,
        ),
        Output(
            name="[titles and flags](../studies/survey.md)",
            content=(
                "For each column, the client sends its label or unit in the file, whether it seems to have codes "
                "such as 999 for a missing value, and the first and last of a few codes such as 1 and 2. It also "
                "names the identifiers by which patients have several rows, and the columns in use that seem to "
                "have names, postcodes or dates."
            ),
            limits="`minCell` applies, and no withheld column is included.",
            lines=_titles_and_flags,
        ),
        Output(
            name=(
                "[your comparison with the totals](secure-aggregation.md#comparing-the-sites), only under secure "
                "aggregation"
            ),
            content=(
                "The client sends masked flags: for each column, whether it is mostly empty, constant, spelt "
                'differently or far from the other sites; the flags under "titles and flags"; the classes that '
                'you lack; and one byte of the hash of each common label that counts as "no".'
            ),
            limits="The flags follow from the figures above. The client answers once in each job.",
            lines=_comparison,
        ),
        Output(
            name="images or texts",
            content=(
                "The client sends the names of the classes with their numbers of examples, and the numbers of "
                "files or rows that cannot be used."
            ),
            limits="`minCell` applies to the classes. No name of a file is sent.",
            lines=_example_counts,
        ),
    ),
)


def _algorithm_sums(job: ClientConfig) -> Iterator[str]:
    """Mention the sums of an algorithm, unless a workload describes them itself."""
    name = job.site_algorithm.name
    if job.traits.has_site_code and name not in WORKLOAD_OF_ALGORITHM:
        yield f"in each round: the sums that {name} asks for"


def _update(facts: JobAtSite) -> Iterator[str]:
    if not facts.job.traits.trains:
        return
    yield f"in each round: {_UPDATE}{_noise_in_words(facts.privacy)}"
    yield from _algorithm_sums(facts.job)
    yield "with each update: the age of the stored state, the names of unread settings, and fixed words for warnings"
    if is_script(facts.job.trainer) and not facts.privacy.differential:
        names = "" if facts.privacy.secure_aggregation else ", and the names of up to three"
        yield f"whether the script has created constant tensors with other values than the initial model's{names}"
    if is_script(facts.job.trainer):
        yield "whether the script trains or evaluates other weights than the job's model, or forgets a schedule"


def _noise_in_words(privacy: Privacy) -> str:
    noise = privacy.differential
    if noise is None:
        return ""
    if noise.unit is PrivacyUnit.RECORD:
        return ", with noise that this site adds"
    return f", clipped to {noise.clip_norm:g}, without noise: the site has to trust the server to add it"


def _metrics(facts: JobAtSite) -> Iterator[str]:
    has_training_metrics = facts.job.traits.trains and not facts.privacy.hides_clients
    if facts.evaluates or has_training_metrics:
        yield f"how well the model fits this site's rows (metrics: {_metric_names(facts.metrics)})"
    if not facts.evaluates:
        return
    form = "as masked sums" if facts.privacy.secure_aggregation else "exact"
    yield f"in an evaluation: the number of held-out examples, and their metrics, {form}"
    has_built_in_model = facts.job.trainer is None
    if facts.sends_statistics and has_built_in_model and not facts.has_examples:
        condition = "" if facts.metrics is None else ", if report.metrics has all that follow from them"
        groups = f"predictions and outcomes in groups of {facts.min_cell} rows or more"
        yield f"the sums behind the metrics{condition}; of two classes, {groups}"


def _baseline(facts: JobAtSite) -> Iterator[str]:
    sends_comparison = facts.job.baseline is not None and not facts.job.keeps_comparison
    if not sends_comparison:
        return
    yield "the same metrics of the model that this site trains alone, with intervals; that model stays here"
    if not facts.sends_statistics:
        return
    if facts.metrics is None or CONFUSION in facts.metrics:
        yield f"of both classifiers: how often each class is taken for each other, in multiples of {facts.min_cell}"
    if facts.metrics is None or ROC in facts.metrics:
        yield f"with two classes: both ROC curves, in steps of at least {facts.min_cell} examples"


_TRAINING: Final = OutputGroup[JobAtSite](
    title="Training and evaluation",
    name_heading="`task`",
    outputs=(
        Output(
            name="`train`, in each round",
            content=(
                "The client sends the update, the number of examples, and metrics. With a listed algorithm, it "
                "sends the values that `fedjob-client check` names. It also sends the round in which your [stored "
                "state](../training/trainer.md) began and last changed, the names of settings that the trainer did "
                "not read, and fixed words for [warnings](../reference/warnings.md) or for a loss that is not finite. "
                "A script's "
                "client thus tells whether it has computed a constant tensor, such as the weights of classes, with "
                "other values than the initial model has. Without secure aggregation it names up to three such "
                "tensors. It sends neither their values nor a hash. With an [integer "
                "`updateType`](../operate/sizing.md#two-to-eight-bits), the update has four means for each tensor, "
                "of its squares, its fourth powers and what the grid has cut off. They are masked like the update."
            ),
            limits="`report.metrics`, `allowSmallGroups`",
            lines=_update,
        ),
        Output(
            name="`evaluate`",
            content=(
                "The client sends metrics, and a fixed word if a script has measured other weights than the global "
                "model's. For built-in models, it also sends the sums behind the metrics: right and "
                "wrong answers, ordered pairs, and a histogram of predictions and outcomes."
            ),
            limits=(
                "Rows enter the histogram in groups of at least `minCell`. Sums are not sent if they would tell a "
                "metric that `report.metrics` lacks."
            ),
            lines=_metrics,
        ),
        Output(
            name="`evaluate`, with `training.localBaseline` and without secure aggregation",
            content=(
                "The client sends [the metrics of a model trained on your data "
                "alone](../studies/local-baseline.md), with intervals, and the confusion "
                "matrices and ROC curves of both that model and the shared one."
            ),
            limits="A policy file must have `report.localBaseline: true`. `report.metrics` and `minCell` apply.",
            lines=_baseline,
        ),
    ),
)


def _newton_sums(facts: JobAtSite) -> Iterator[str]:
    if facts.job.site_algorithm.name == _NEWTON:
        yield "in each round: the sums that Newton asks for, of the loss, each coefficient, and each pair of them"


def _sums_without_training(facts: JobAtSite) -> Iterator[str]:
    if not facts.job.traits.trains and facts.job.site_algorithm.name != _NEWTON:
        yield from _algorithm_sums(facts.job)


def _query_answers(facts: JobAtSite) -> Iterator[str]:
    if facts.job.traits.has_queries:
        yield "several times in a round: integers that answer the queries which the server chooses"


_OTHER_ALGORITHMS: Final = OutputGroup[JobAtSite](
    title="Other algorithms",
    name_heading="`task`",
    outputs=(
        Output(
            name="`newton`, in each round",
            content=(
                "The client sends sums over the training rows: their number, the loss, one sum for each "
                "coefficient, and one sum for each pair of coefficients (two with class weights)."
            ),
            limits="`minRows`, `maxParameterRatio`, `allowSmallGroups`",
            lines=_newton_sums,
        ),
        Output(
            name="`analyse`, in each round",
            content=(
                "For any other algorithm that does not train, the client sends the values that the algorithm asks "
                "for. `fedjob-client check` lists them."
            ),
            limits="`algorithms`, `minRows`, and the algorithm's checks",
            lines=_sums_without_training,
        ),
        Output(
            name="`query`, several times in a round",
            content=(
                "For an algorithm with [queries](../contribute/algorithms.md#queries-within-a-round), the client "
                "sends integers that the algorithm computes from your rows. The server chooses each query. The "
                "audit log has the query's number, its size and the server's description in `told`, and "
                "`fedjob-client check` lists the queries of round 1."
            ),
            limits=(
                "`algorithms`, `minRows`, `maxModelBytes` for each answer, and the algorithm's checks before the "
                "first answer"
            ),
            lines=_query_answers,
        ),
    ),
)


def _progress(facts: JobAtSite) -> Iterator[str]:
    withheld = "; no training metrics" if facts.privacy.hides_clients else ""
    examples = "" if facts.hides_rows else "the number of examples, and "
    yield f"in each round: {examples}the progress and time of the work{withheld}"


def _pod_state(facts: JobAtSite) -> Iterator[str]:
    if facts.has_pod:
        yield "of the training pod: one word for what it waits for, and the names of libraries that its image lacks"


def _pulse(_: JobAtSite) -> Iterator[str]:
    yield "every 10 seconds: a sign that the client is running"


def _mask_seed(facts: JobAtSite) -> Iterator[str]:
    secure = facts.privacy.secure_aggregation
    if secure is None:
        return
    yield f"updates, counts and sums only masked: the server reads the sum over at least {secure.min_parties} parties"
    rows = "the number of rows in use, "
    if facts.hides_rows:
        rows = "" if facts.is_screened else "whether the study has any row here, "
    yield f"for each such sum, unmasked: {rows}public keys, a signature, and the seed of one mask"
    yield "if the policy lists the sites of a sum: their public keys, and how many of them it needs"


def _fingerprints(facts: JobAtSite) -> Iterator[str]:
    if not facts.privacy.differential:
        yield "a fingerprint of the data's files, and whether they have changed"
    has_custom_algorithm = facts.job.site_algorithm.name not in STRATEGIES
    if facts.job.trainer or has_custom_algorithm:
        yield "a fingerprint of the code of each trainer or algorithm that is not built in"


def _model_signature(facts: JobAtSite) -> Iterator[str]:
    if has_model(facts.job):
        yield "of any classes: their number and short checksums of their list; of any base model: a hash or a sketch"


def _failures(facts: JobAtSite) -> Iterator[str]:
    yield "if a task fails: the rule that refuses it, the name of a column that does not fit, or the error's type"
    if facts.job.traits.trains and tells_non_finite_step(facts.job.privacy, facts.metrics):
        yield "if the weights become NaN or infinite: the step of the training"
    if facts.sends_error_messages:
        yield "with report.errors: message, also the error's message, which can quote a cell"


_ANY_TIME: Final = OutputGroup[JobAtSite](
    title="At any time",
    name_heading="`task`",
    outputs=(
        Output(
            name="`status`",
            content=(
                "The client repeats what it sent in `join`, or reports the progress of a task, with the metrics "
                "so far if the training has no privacy protection. Before a masked sum, it sends its number of "
                "rows, keys, a signature, and the report of the training without metrics. Before queries, it "
                "sends your index, and under secure aggregation also keys, a signature and whether you have rows. "
                "After the job, it says whether it is still fetching the final model."
            ),
            limits="`report.metrics`",
            lines=_progress,
        ),
        Output(
            name="`decision` and `join`, with a training pod",
            content=(
                "While a job's pod is held up, the agent sends one of the words `Queue`, `Gpu`, `Node`, `Image`, "
                "`Start` and `GpuUnused`. If the pod's image lacks libraries that the job's code imports, the client "
                "names them."
            ),
            limits=(
                "The cluster's own messages stay at your site. The audit log has each word before it first leaves "
                "for a job, but not its repetitions."
            ),
            lines=_pod_state,
        ),
        Output(
            name="none: the pulse",
            content=(
                "Every 10 s, a small process beside the client sends a request without a body to the same server, "
                "unless the client is stopped. By this [sign of life](../concepts/reliability.md#frozen-clients) the "
                "job tells a frozen client from a busy one."
            ),
            limits="It has only the client's index and credentials. Like a poll, it is not in the audit log.",
            lines=_pulse,
        ),
        Output(
            name="`reveal`",
            content=(
                "Under secure aggregation, the client sends the seed that removes its [self "
                "mask](secure-aggregation.md#the-protocol) from the total."
            ),
            limits="It does so under only one seal for each sum.",
            lines=_mask_seed,
        ),
        Output(
            name="`survey`, each round, and `evaluate`",
            content=(
                "The client sends [fingerprints](what-leaves.md#fingerprints-of-data-and-code) of your files and of "
                "any trainer or algorithm that is not built in, and whether the files have changed."
            ),
            limits="With differential privacy, it sends nothing about the files.",
            lines=_fingerprints,
        ),
        Output(
            name="`join`, each round, and `evaluate`",
            content=(
                "The client sends [the number of classes, checksums of their list, and a sketch or hash of the "
                "base model](what-leaves.md#fingerprints-of-data-and-code), if the trainer has any."
            ),
            limits="It sends no names, and no hash of a single name among several.",
            lines=_model_signature,
        ),
        Output(
            name="`join`, or any task that fails",
            content=(
                "The client sends the rule that refuses the job, the name of a column that does not fit, or the step "
                "at which its weights became NaN or infinite."
            ),
            limits=(
                "No cell is sent, unless you set `report.errors: message`. The step is withheld under differential "
                "privacy, and if `report.metrics` lists no loss."
            ),
            lines=_failures,
        ),
    ),
)
