"""Load a job on the site's own rows, without any connection, and describe what would leave the site.

``fedjob-client check`` calls `disclosures` for a job that the policy permits. That prints the consent screen's list of
what is sent, after the site's values: the summary that the survey would send before round 1, the sums that the
algorithm asks for in a round, and the fingerprints. The rules on rows apply as in a real job, but a site's
record of the rows that its jobs have used does not change. The argument ``state`` returns the state directory.
"""

from collections.abc import Callable, Iterator
from contextlib import chdir
from pathlib import Path
from typing import Final

from fedjob_agent._checks.channels import channel_lines
from fedjob_agent._checks.spending import spending
from fedjob_agent._member.sends import evaluation_refusal, permitted_facts
from fedjob_agent._member.workload import guard_part
from fedjob_agent._policy.manifest import Plan, read_plan
from fedjob_client._files.folders import has_own_code, in_copy, site_workspace, trial_folder
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.job_policy import trains_in_pod
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.records import record_demand
from fedjob_client._program.service import load_job
from fedjob_client._tasks.training import check_support
from fedjob_client._training.training import announced_examples
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.settings import Settings
from fedjob_client.trainer import EvalConfig, Trainer
from fedjob_protocol._codes.routes import SERVER_URL
from fedjob_protocol._policy.what_leaves import caveats, what_leaves
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.settings import PrivacyUnit
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol.config import ClientConfig, Device

NOT_TRIED: Final = "The job was not tried, since its trainer or algorithm runs only in its training pod."


def disclosures(
    site: SitePolicy, config: ClientConfig, manifest: Path | Plan | None = None, state: Callable[[], Path] = Path
) -> list[str]:
    """Return the lines that describe what a permitted job would learn.

    With its manifest and a function that finds the state directory, they also tell the privacy budget that it spends.

    Raises:
        ClientError: The job would fail at this site.
    """
    lines = site_values(site, config, manifest, state)
    facts = permitted_facts(site, config)
    lines.append("what leaves this site:")
    lines += [f"  - {line}" for line in what_leaves(facts)]
    return [*lines, *caveats(facts), *policy_of(config).risks(config)]


def site_values(
    site: SitePolicy, config: ClientConfig, manifest: Path | Plan | None, state: Callable[[], Path]
) -> list[str]:
    """Try a permitted job, and return the part of `disclosures` that needs the site's files; raise `ClientError`."""
    if trains_in_pod(site):
        if config.trainer or config.site_algorithm.name not in STRATEGIES:
            return [NOT_TRIED]
        config = config.model_copy(update={"device": Device.CPU})  # only the pod has a GPU
    if not has_own_code(config):
        return _tried(site, config, manifest, state)
    here = Path.cwd()
    with trial_folder(config, workspace=site_workspace(site)):
        manifest = here / manifest if isinstance(manifest, Path) else manifest
        return _tried(site, in_copy(config), manifest, lambda: _state_from(here, state))


def _state_from(folder: Path, state: Callable[[], Path]) -> Path:
    with chdir(folder):
        return state().absolute()


def _tried(
    site: SitePolicy, config: ClientConfig, manifest: Path | Plan | None, state: Callable[[], Path]
) -> list[str]:
    guard = guard_part()
    # A workload may replace this check with its own, before or after the job is loaded.
    if (lines := guard.check_unloaded(site, config, state)) is not None:
        return lines

    as_member = Settings(site=site, server_urls=(SERVER_URL,))  # no connection is opened
    job = load_job(config, as_member)
    trainer = job.trainer
    fingerprints = list(_fingerprint_lines(job))
    guard.guard_rows(site, config, job.context, trainer, state(), is_trial=True)
    if (lines := guard.check_loaded(config, trainer)) is not None:
        return lines

    noise = check_support(job) if config.privacy else None  # the settings of differential privacy, if the job has it
    if config.privacy is None and isinstance(trainer, BuiltinTrainer) and len(trainer.dataset.test):
        trainer.evaluate(trainer.init(config.seed), EvalConfig(round=0))  # raises if the held-out rows do not fit
    lines = [*guard.survey_lines(config, trainer), *round_lines(config, trainer)]
    if manifest is not None and noise is not None and noise.unit is PrivacyUnit.RECORD:
        examples = announced_examples(trainer) or 0
        plan = manifest if isinstance(manifest, Plan) else read_plan(manifest, config.group)
        budget_rule = record_demand(config)
        site_budget = (budget_rule, state()) if budget_rule else None
        lines += spending(plan, noise, examples, site_budget)
    return [*lines, *fingerprints]


def _fingerprint_lines(job: Loaded) -> Iterator[str]:
    """Describe the checksums by which the server notices that sites differ in code, classes or base model."""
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


def round_lines(config: ClientConfig, trainer: Trainer) -> Iterator[str]:
    """Yield what the site sends after the survey."""
    if config.traits.has_site_code:
        yield "sent in each round:"
        yield from (f"  {line}" for line in channel_lines(config, trainer))
    if config.privacy is not None and (refusal := evaluation_refusal(config)):
        yield f"an evaluation would be refused: {refusal}"
