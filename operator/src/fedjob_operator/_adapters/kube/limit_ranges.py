"""Adapt the default resources of pods, which the Helm chart sets, to the LimitRanges of their namespace.

The operator does this before it builds pods, since the API server would refuse those outside of the ranges.
"""

import logging
from functools import lru_cache

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import LIMIT_RANGES
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within
from fedjob_protocol._kubernetes.errors import ApiRefusedError

log = logging.getLogger(__name__)


async def settings_in(api: KubeClient, namespace: str, settings: JobSettings) -> JobSettings:
    """Return the settings for the pods of a namespace. Raises `ApiUnavailableError`."""
    try:
        limit_ranges = await api.list(LIMIT_RANGES, namespace)
        return within(settings, limit_ranges)
    except ApiRefusedError as error:
        _warn_once(namespace, str(error))
        return settings


@lru_cache(maxsize=1000)
def _warn_once(namespace: str, refusal: str) -> None:
    remedy = "let the operator list limitranges, as the chart does"
    log.warning("pods in %s get the chart's resources, whatever a LimitRange says; %s: %s", namespace, remedy, refusal)
