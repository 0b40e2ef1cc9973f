"""Read the study of a job, and decide by the policy alone whether a site accepts it."""

from collections.abc import Collection

from pydantic import ValidationError

from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._registry.algorithm_traits import study_of
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._schemas.study_parameters import COX, StudyParameters
from fedjob_protocol._steps.parameters import field_errors
from fedjob_protocol.config import ClientConfig


def study_in(config: ClientConfig) -> StudyParameters | None:
    """Return the study of a job, if it is one; raise `SettingsError`."""
    try:
        return study_of(config.site_algorithm.name, config.site_algorithm.parameters)
    except ValidationError as error:
        raise SettingsError(field_errors(error, "strategy", "parameters")) from None


def received_study(wanted: ClientConfig) -> StudyParameters | None:
    """Return the study that a server has sent, without parsing any text; raise `ClientError`."""
    settings = wanted.site_algorithm
    has_text = any(isinstance(settings.parameters.get(name), str) for name in ("formula", "subset"))
    if has_text and _is_study(wanted):
        raise RefusedError("strict: a member takes a formula or subset only as a tree; start the job with fedjob")
    return study_in(wanted)


def _is_study(wanted: ClientConfig) -> bool:
    return issubclass(STRATEGIES.get(wanted.site_algorithm.name, object), StudyParameters)


def in_words(study: StudyParameters) -> str:
    """Describe a study to the site's owner."""
    rows = f"the complete rows with {study.subset.text}" if study.subset else "all complete rows"
    parts = {
        f"fits {f'the {study.model} model ' if study.model else ''}{study.formula.text} to {rows}": True,
        f"counts {', '.join(map(str, study.positive))} as the event": study.positive,
        f"compares the groups of {study.by}": study.by,
        f"also describes {', '.join(study.describe)}": study.describe,
        f"rounds times up to multiples of {study.time_grid or 0:g}": study.time_grid,
        "asks for each site's own estimate": study.site_estimates,
    }
    return "; ".join(text for text, applies in parts.items() if applies)


def check_study(site: SitePolicy, wanted: ClientConfig) -> None:
    """Raise `ClientError` if a job has a formula that the policy does not allow."""
    if _is_study(wanted) and not site.strict:
        where = "the site's policy" if site.is_complete else "a policy, and start the client with --site"
        raise RefusedError(f"strict: a formula can single out a patient; to accept it, write `strict: true` in {where}")
    if (study := received_study(wanted)) is None:
        return
    if wanted.trainer is not None or wanted.model.name != "none":
        raise RefusedError("trainers: a study has the model none, and no trainer; correct the job")
    if wanted.privacy and wanted.privacy.differential:
        raise RefusedError("strict: the sums of a study are exact; remove privacy.differential from the job")
    if model := COX if study.selection().formula.time else study.model:
        check_model(site.trainers, model)


def check_model(trainers: Collection[str], model: str) -> None:
    """Raise `RefusedError` if a policy lists trainers, but not the model of a study."""
    if trainers and f"{BUILT_IN}{model}" not in trainers:
        raise RefusedError(f"trainers: '{BUILT_IN}{model}' is not allowed here; list it in the site's policy")


def allows_site_estimates(site: SitePolicy) -> bool:
    """Return the consent, whose default follows from the demand for secure sums."""
    stated = site.statistics.allow_site_estimates if site.statistics else False
    return not (site.require.secure_aggregation or site.require.federation_rule) if stated is None else stated
