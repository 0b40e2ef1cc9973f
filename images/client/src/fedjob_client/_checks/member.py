"""Load a job as a member would, and describe what would leave the site: `fedjob-client check`."""

import math
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, cast

from fedjob_client._checks.channels import channel_lines
from fedjob_client._checks.rehearsal import rehearse
from fedjob_client._checks.spending import Plan, read_plan, spending
from fedjob_client._datasets.downloads import local_data
from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._differential.support import check_settings
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.records import record_demand
from fedjob_client._program.service import load_job
from fedjob_client._program.strict import guard_rows
from fedjob_client._tables.example_trainer import ExampleTrainer
from fedjob_client._tables.statistics import summarise
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._tasks.training import check_support
from fedjob_client._training.training import announced_examples
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_client.trainer import ClientContext, EvalConfig, Trainer
from fedjob_protocol._codes.routes import SERVER_URL
from fedjob_protocol._numerics.sums import centred
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._survey.reader_warnings import reader_warnings
from fedjob_protocol._tables.summary import UNUSABLE, ColumnSummary, Leak, Outcome, Question, Sign, SiteSummary
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.description import tuning_in_words
from fedjob_workloads._finetuning.policy import tuned_data_set
from fedjob_workloads._finetuning.trainers import libraries
from fedjob_workloads._finetuning.trainers.bases import verified
from fedjob_workloads._studies.site.description import study_lines
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._trees.policy import grows_trees, risks_of_trees, sent_for_trees

CSV_COLUMNS: Final = "sent before round 1: the numbers of columns and classes, and the columns' names or their hashes"
_SIGNS: Final = {
    Sign.MISSING_CODE: "that a number such as 999 seems to stand for a gap (if so, list it in missingValues)",
    Sign.PER_UNIT: "that its few whole numbers get one slope",
    Sign.FILLED: "that its gaps are filled",
    Sign.TIME: "that it is the time of follow-up",
    Sign.UNUSED: "that it is empty and left out",
}


def disclosures(
    site: SitePolicy, config: ClientConfig, manifest: Path | Plan | None = None, state: Callable[[], Path] = Path
) -> list[str]:
    """Return the lines that describe what a permitted job would learn.

    With its manifest and a function that finds the state directory, they also tell what it would spend.

    Raises:
        ClientError: The job would fail at this site.
    """
    if tuned_data_set(config):
        return [*_tuning(site, config, state)]
    as_member = Settings(site=site, server_urls=(SERVER_URL,))  # no connection is opened
    job = load_job(config, as_member)
    trainer, fingerprints = job.trainer, job.provenance.told.code if job.provenance else {}
    code = [f"sent as the fingerprint of the {part}'s code: {value}" for part, value in fingerprints.items()]
    if (meaning := job.meaning.announced(trainer)) and meaning.classes:
        code.append(f"sent of the classes: their number, {meaning.classes.count}, and short checksums of their list")
    if meaning and (meaning.base or meaning.frozen):
        code.append(f"sent of the base model: {'a hash of its base_digest' if meaning.base else 'a sketch of 16 sums'}")
    if site.strict:
        guard_rows(site, config, job.context, trainer, state(), is_trial=True)
    if isinstance(trainer, TableTrainer) and isinstance(trainer.site, StudyTable):
        figures = _figures(trainer.summary(Question()))
        next(figures)  # the rows of a training
        return [*study_lines(trainer.site.frame, figures, config.privacy)]
    if config.privacy is not None:
        noise = check_support(job)
        lines = list(_private(site, config, config.privacy, trainer))
        if manifest is not None and noise is not None and noise.unit is PrivacyUnit.RECORD:
            demand, examples = record_demand(config), announced_examples(trainer) or 0
            plan = manifest if isinstance(manifest, Plan) else read_plan(manifest)
            lines += spending(plan, noise, examples, (demand, state()) if demand else None)
        return [*lines, *code, *_of_trees(config)]
    if isinstance(trainer, BuiltinTrainer) and len(trainer.dataset.test):
        trainer.evaluate(trainer.init(config.seed), EvalConfig(round=0))
    summary = rehearse(trainer)
    return [
        *(_survey(summary) if summary else [CSV_COLUMNS] if config.data.name == "csv" else ()),
        *_rounds(site, config, trainer),
        *code,
        *_of_trees(config),
    ]


def _of_trees(config: ClientConfig) -> Iterator[str]:
    if grows_trees(config):
        yield "sent for the trees:"
        yield from (f"  {line}" for line in sent_for_trees())
        yield from risks_of_trees(config)


def _tuning(site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> Iterator[str]:
    """Describe the training of a pretrained model without loading the job, which would download its base."""
    libraries.require(libraries.TRAINING, f"model {config.model.name}")
    if config.privacy and config.privacy.differential:
        check_settings(config, config.privacy.differential.unit)
    trainer = _surveyed(site, config, state)
    given = config.model.parameters
    if own := next((each for each in site.bases if each.folder == given["base"]), None):
        verified(cast("PretrainedParameters", MODELS[config.model.name].model_validate(given)))
        given = {**given, "base": own.name}
    yield from tuning_in_words(ModelConfig(name=config.model.name, parameters=given))
    yield f"The folder {own.folder} has that digest." if own else "The base was not downloaded, so it is not verified."
    yield "sent of the base model: a hash of its digest"
    yield "sent by one site before round 1, without a mask: the initial model, which follows from the base alone"
    if config.privacy is not None:
        yield from _private(site, config, config.privacy, trainer)
    else:
        yield from (*_survey(trainer.summary(Question())), *_rounds(site, config, trainer))


def _surveyed(site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> ExampleTrainer:
    """Read the examples under the site's rules. The result is never prepared, so it creates no trainer."""
    assert site.statistics is not None
    config = config.model_copy(update={"data": local_data(config.data)})
    named = {name: getattr(config, name) for name in ("index", "name", "group", "seed", "model", "data")}
    context = ClientContext(**named, is_member=True, disclosure=site.statistics)
    trainer = ExampleTrainer(config, context, BuiltinTrainer.from_context, site.statistics)
    if site.strict:
        guard_rows(site, config, context, trainer, state(), is_trial=True)
    return trainer


def _private(site: SitePolicy, config: ClientConfig, privacy: Privacy, trainer: Trainer) -> Iterator[str]:
    noise, secure = privacy.differential, privacy.secure_aggregation
    if isinstance(trainer, TableTrainer):
        has_columns = trainer.site.design.data_set is None
        counted = "and sums of the columns in privacy.columns" if has_columns else "of the classes"
        yield "sent before round 1: the number of rows" + (f"; masked counts {counted}" if noise is None else "")
        if noise is None and not has_columns:
            yield "  then masked flags: which classes this site lacks, and whether some examples cannot be used"
        elif noise is None:
            yield "  then masked flags: in which columns this site differs from the totals, and its labels for no"
        yield "this site's own figures, which are " + ("sent only as parts of sums:" if noise is None else "not sent:")
        yield from _figures(summarise(trainer.site, Question(), trainer.limits))
    elif config.data.name == "csv":
        yield CSV_COLUMNS
    yield "sent in each round:"
    yield "  the number of examples, and the time of the training; no training metrics"
    what = "an update of the model"
    if noise is not None and noise.unit is PrivacyUnit.RECORD:
        what += ", with noise that this site adds"
    elif noise is not None:
        what += f", clipped to {noise.clip_norm:g}, without noise: the site has to trust the server to add it"
    yield from (f"  {line}" for line in (channel_lines(config, trainer) if config.traits.has_site_code else [what]))
    if secure is not None:
        yield f"  only masked: the server reads the sum over at least {secure.min_parties} parties"
    try:
        check_evaluation(config)
    except RefusedError as error:
        yield f"an evaluation would be refused: {error}"
    else:
        allowed = site.report.metrics
        names = "all" if allowed is None else ", ".join(allowed) or "none"
        form = "as masked sums" if secure is not None else "exact"
        yield f"sent in an evaluation: the number of held-out examples, and their metrics ({names}), {form}"


def _survey(summary: SiteSummary) -> Iterator[str]:
    yield "sent before round 1:"
    yield from _figures(summary)


def _figures(summary: SiteSummary) -> Iterator[str]:
    left_out = f"{summary.without_label} without a label, {summary.incomplete} dropped for gaps"
    if summary.design.data_set:
        left_out = f"{summary.without_label} without a label, {summary.unreadable or 0} that cannot be used"
    yield f"  rows: {summary.rows} to train on, {summary.held_out} held out, {left_out}"
    has_label = summary.design.outcome is not Outcome.NONE
    if has_label:
        yield f"  {summary.label.name} (label): {_column(summary.label, summary.min_cell)}"
    if has_label and summary.design.positive is not None:
        yield f"  {summary.label.name} (as yes or no): {_column(summary.outcome, summary.min_cell)}"
    if summary.label_guess:
        yield f"  that its labels seem to be {'classes' if summary.design.outcome is Outcome.CLASSES else 'numbers'}"
    for column in filter(None, (summary.time, *summary.columns)):
        yield f"  {column.name}: {_column(column, summary.min_cell)}"
    yield from (f"  {key}: that patients have several rows" for key in summary.repeated or ())
    if summary.patient_rows == 0:
        yield "  that each patient has one row"
    if summary.patient_rows:
        yield "  that patients have several rows; every limit counts patients"
    if (summary.patient_rows or 0) > 1:
        yield f"  that some small group has up to {summary.patient_rows} rows for each patient"
    yield from (f"  note: {note}" for note in summary.notes)
    yield from (f"  warning: {line}" for line in reader_warnings(summary))


def _column(column: ColumnSummary, cell: int) -> str:
    if column.kind in UNUSABLE:
        return f"only its name and kind ({column.kind.lower()})"
    parts = [f"{level.name!r} in {level.rows} rows" for level in column.levels]
    if column.counted:
        mean, squares = centred(column.counted, column.total, column.squares)
        deviation = math.sqrt(squares / max(column.counted - 1, 1))
        parts.append(f"mean {mean:.4g} and standard deviation {deviation:.4g} of {column.counted} numbers")
        parts += ["which count rare values as the usual one"] if column.is_masked else []
    if column.has_rare or column.is_masked:
        parts.append(f"that some values are withheld (fewer than {cell} rows)")
    if column.leak in (Leak.REPEATS, Leak.SEPARATES):
        parts.append("that it gives the label away")
    parts += [f"the title {column.title!r}"] if column.title else []
    parts += ["that its codes run from {} to {}".format(*column.coding)] if column.coding and not column.levels else []
    parts += [_SIGNS[Sign(sign)] for sign in column.signs or ()]
    return ", ".join([*parts, f"{column.missing} missing"]) + f" ({column.kind.lower()})"


def _rounds(site: SitePolicy, config: ClientConfig, trainer: Trainer) -> Iterator[str]:
    yield "sent in each round:"
    if config.traits.has_site_code:
        yield from (f"  {line}" for line in channel_lines(config, trainer))
    else:
        yield "  an update of the model, and the number of examples"
    if site.statistics and site.statistics.allow_small_groups:
        yield "  with allowSmallGroups, these can show the values of a row that is alone in its class or category"
    allowed = site.report.metrics
    yield f"  metrics: {'all' if allowed is None else ', '.join(allowed) or 'none'}"
    if site.statistics and config.trainer is None and not tuned_data_set(config):
        condition = "" if allowed is None else ", if report.metrics has all that follow from them"
        groups = f"predictions and outcomes in groups of {site.statistics.min_cell} rows or more"
        yield f"  the sums behind the metrics{condition}; of two classes, {groups}"
