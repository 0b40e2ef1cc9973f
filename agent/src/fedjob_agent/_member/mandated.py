"""Narrow a client's settings to its mandate.

The agent starts a client for each approved job, and names the mandate's file in that client's environment.
``settings.site`` is the site's policy: all that any job may use. The mandate limits it to the approved columns, and
adds the job's code and the sites' public keys for secure sums.

This runs at the client's start, before the number of threads is set, so it must not import NumPy.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pydantic import ValidationError

from fedjob_client._policy.job_policy import JobPolicy, under_mandate
from fedjob_client._policy.mandate import MANDATE_VARIABLE, Mandate
from fedjob_client._policy.policy import SiteData
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts


def with_mandate(settings: Settings, environment: Mapping[str, str]) -> Settings:
    """Return the settings under the mandate, if there is one; raise `SettingsError`.

    Their paths are absolute, since a job's code runs in its own folder.
    """
    if (file := environment.get(MANDATE_VARIABLE)) is None:
        return settings
    has_policy_file = settings.site.is_complete  # only a policy from --site refuses all that it does not list
    if not settings.server_urls or not has_policy_file or not settings.state_dir:
        raise SettingsError(f"{MANDATE_VARIABLE} needs --server-url, --site and --state-dir")
    try:
        mandate = Mandate.model_validate_json(Path(file).read_bytes())
        mandate = mandate.model_copy(update={"folder": mandate.folder.absolute()})
        site = under_mandate(settings.site, mandate)  # with only the approved columns, keys and code
    except (OSError, ValidationError, RefusedError) as error:
        cause = first_error(error.errors()) if isinstance(error, ValidationError) else error
        raise SettingsError(f"the mandate {file} cannot be used: {cause}") from None
    site = site.model_copy(update={"data": {name: _with_absolute_paths(entry) for name, entry in site.data.items()}})
    if mandate.project and mandate.project.is_exception and not secure_aggregation(mandate.config.privacy):
        site = _with_exception(site)
    return replace(settings, site=site, state_dir=settings.state_dir.absolute())


def _with_exception(site: JobPolicy) -> JobPolicy:
    """Waive two rules for one job, in a project that has too few sites for rules of its own."""
    if site.statistics is None:
        return site
    statistics = site.statistics.model_copy(update={"allow_small_groups": True, "allow_similar_rows": True})
    return site.model_copy(update={"statistics": statistics})


def _with_absolute_paths(entry: SiteData) -> SiteData:
    """Make the path of a data set's test file absolute. The main ``path`` was resolved when the policy was read."""
    paths = {}
    for key in TEST_PATHS:  # the two spellings of testPath, which pydantic keeps among the undeclared fields
        path = (entry.model_extra or {}).get(key)
        if isinstance(path, str) and not url_parts(path):  # a URL stays as it is
            paths[key] = str(Path(path).absolute())
    return entry.model_copy(update=paths)
