"""Load a job on the site's own rows, without any connection, and describe what would leave the site.

``fedjob-client check`` and ``show`` call `disclosures` for a job that the policy permits. The rules on rows apply as in
a real job, but the site's history of used rows does not change. Where it can, the description has real values: the
summary that the survey would send before round 1, and the sums that the algorithm asks for in a round.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from fedjob_client._checks.channels import channel_lines
from fedjob_client._checks.rehearsal import rehearse
from fedjob_client._checks.spending import Plan, read_plan, spending
from fedjob_client._checks.survey_lines import summary_lines
from fedjob_client._datasets.downloads import local_data
from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.records import record_demand
from fedjob_client._policy.terms import site_consents
from fedjob_client._program.service import load_job
from fedjob_client._program.strict import guard_rows
from fedjob_client._tables.example_trainer import ExampleTrainer
from fedjob_client._tables.statistics import summarise
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._tables.workload import trainer_part_of
from fedjob_client._tasks.training import check_support
from fedjob_client._training.training import announced_examples
from fedjob_client._training.wrappers import examples_of, table_of
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_client.trainer import ClientContext, EvalConfig, Trainer
from fedjob_protocol._codes.routes import SERVER_URL
from fedjob_protocol._policy.what_leaves import COLUMN_NAMES, UPDATE, metric_names
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._tables.summary import Question, SiteSummary
from fedjob_protocol.config import ClientConfig

CSV_COLUMNS: Final = f"sent before round 1: {COLUMN_NAMES}"


def disclosures(
    site: SitePolicy, config: ClientConfig, manifest: Path | Plan | None = None, state: Callable[[], Path] = Path
) -> list[str]:
    """Return the lines that describe what a permitted job would learn.

    With its manifest and a function that finds the state directory, they also tell the privacy budget that it spends.

    Raises:
        ClientError: The job would fail at this site.
    """
    workload = trainer_part_of(config)
    if (lines := workload.check_unloaded(site, config, state)) is not None:
        return lines

    as_member = Settings(site=site, server_urls=(SERVER_URL,))  # no connection is opened
    job = load_job(config, as_member)
    trainer = job.trainer
    fingerprints = list(_fingerprint_lines(job))
    if site.strict:
        guard_rows(site, config, job.context, trainer, state(), is_trial=True)
    if (lines := workload.check_loaded(config, trainer)) is not None:
        return lines

    if config.privacy is None:
        if isinstance(trainer, BuiltinTrainer) and len(trainer.dataset.test):
            trainer.evaluate(trainer.init(config.seed), EvalConfig(round=0))  # raises if the held-out rows do not fit
        lines = list(_plain_lines(site, config, trainer, rehearse(trainer)))
    else:
        noise = check_support(job)
        lines = list(_private_lines(site, config, config.privacy, trainer))
        if manifest is not None and noise is not None and noise.unit is PrivacyUnit.RECORD:
            examples = announced_examples(trainer) or 0
            plan = manifest if isinstance(manifest, Plan) else read_plan(manifest)
            demand = record_demand(config)
            ledger = (demand, state()) if demand else None
            lines += spending(plan, noise, examples, ledger)
    return [*lines, *fingerprints, *_workload_lines(site, config)]


def surveyed_examples(site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> ExampleTrainer:
    """Read a job's images or texts under the site's rules, without creating its model; raise `ClientError`."""
    assert site.statistics is not None
    config = config.model_copy(update={"data": local_data(config.data)})
    context = ClientContext(
        index=config.index,
        name=config.name,
        group=config.group,
        seed=config.seed,
        model=config.model,
        data=config.data,
        is_member=True,
        disclosure=site.statistics,
    )
    trainer = ExampleTrainer(config, context, BuiltinTrainer.from_context, site.statistics)
    if site.strict:
        guard_rows(site, config, context, trainer, state(), is_trial=True)
    return trainer


def example_lines(site: SitePolicy, config: ClientConfig, trainer: ExampleTrainer) -> Iterator[str]:
    """Describe what a training on the result of `surveyed_examples` would send."""
    if config.privacy is None:
        return _plain_lines(site, config, trainer, trainer.summary(Question()))
    return _private_lines(site, config, config.privacy, trainer)


def _fingerprint_lines(job: Loaded) -> Iterator[str]:
    """Describe the checksums by which the server notices that sites differ in code, classes or base model."""
    if job.provenance:
        for part, fingerprint in job.provenance.told.code.items():
            yield f"sent as the fingerprint of the {part}'s code: {fingerprint}"
    signature = job.meaning.announced(job.trainer)
    if not signature:
        return
    if signature.classes:
        yield f"sent of the classes: their number, {signature.classes.count}, and short checksums of their list"
    if signature.base:
        yield "sent of the base model: a hash of its base_digest"
    elif signature.frozen:
        yield "sent of the base model: a sketch of 16 sums"


def _workload_lines(site: SitePolicy, config: ClientConfig) -> Iterator[str]:
    """Repeat what the consent screen says about the figures of the job's workload."""
    workload = policy_of(config)
    if sent := list(workload.sent(config, site_consents(site))):
        yield workload.outputs_heading
        yield from (f"  {line}" for line in sent)
    yield from workload.risks(config)


def _plain_lines(
    site: SitePolicy, config: ClientConfig, trainer: Trainer, summary: SiteSummary | None
) -> Iterator[str]:
    """Describe a job without masks or noise; ``summary`` is its answer to the survey, if it has one."""
    if summary is not None:
        yield "sent before round 1:"
        yield from summary_lines(summary)
    elif config.data.name == "csv":
        yield CSV_COLUMNS

    yield "sent in each round:"
    if config.traits.has_site_code:
        yield from (f"  {line}" for line in channel_lines(config, trainer))
    else:
        yield f"  {UPDATE}, and the number of examples"
    if site.statistics and site.statistics.allow_small_groups:
        yield "  with allowSmallGroups, these can show the values of a row that is alone in its class or category"
    yield f"  metrics: {metric_names(site.report.metrics)}"
    if site.statistics and config.trainer is None and examples_of(trainer) is None:
        condition = "" if site.report.metrics is None else ", if report.metrics has all that follow from them"
        groups = f"predictions and outcomes in groups of {site.statistics.min_cell} rows or more"
        yield f"  the sums behind the metrics{condition}; of two classes, {groups}"


def _private_lines(site: SitePolicy, config: ClientConfig, privacy: Privacy, trainer: Trainer) -> Iterator[str]:
    """Describe a job with secure aggregation or differential privacy."""
    if (table := table_of(trainer)) is not None:
        yield from _private_survey_lines(table, has_noise=privacy.differential is not None)
    elif config.data.name == "csv":
        yield CSV_COLUMNS

    yield "sent in each round:"
    yield "  the number of examples, and the time of the training; no training metrics"
    if config.traits.has_site_code:
        yield from (f"  {line}" for line in channel_lines(config, trainer))
    else:
        yield f"  {_private_update(privacy)}"
    secure = privacy.secure_aggregation
    if secure is not None:
        yield f"  only masked: the server reads the sum over at least {secure.min_parties} parties"

    try:
        check_evaluation(config)
    except RefusedError as error:
        yield f"an evaluation would be refused: {error}"
    else:
        names = metric_names(site.report.metrics)
        form = "exact" if secure is None else "as masked sums"
        yield f"sent in an evaluation: the number of held-out examples, and their metrics ({names}), {form}"


def _private_survey_lines(table: TableTrainer, *, has_noise: bool) -> Iterator[str]:
    row_count = "sent before round 1: the number of rows"
    if has_noise:
        yield row_count
    elif table.site.design.data_set is None:
        yield f"{row_count}; masked counts and sums of the columns in privacy.columns"
        yield "  then masked flags: in which columns this site differs from the totals, and its labels for no"
    else:  # images or texts
        yield f"{row_count}; masked counts of the classes"
        yield "  then masked flags: which classes this site lacks, and whether some examples cannot be used"
    use = "not sent" if has_noise else "sent only as parts of sums"
    yield f"this site's own figures, which are {use}:"
    yield from summary_lines(summarise(table.site, Question(), table.limits))


def _private_update(privacy: Privacy) -> str:
    noise = privacy.differential
    if noise is None:
        return UPDATE
    if noise.unit is PrivacyUnit.RECORD:
        return f"{UPDATE}, with noise that this site adds"
    return f"{UPDATE}, clipped to {noise.clip_norm:g}, without noise: the site has to trust the server to add it"
