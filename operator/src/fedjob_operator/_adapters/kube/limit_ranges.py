"""Read the LimitRanges that the default resources of pods depend on."""

import logging
from functools import lru_cache

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import LIMIT_RANGES
from fedjob_operator._adapters.kube.errors import ApiRefusedError
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.limit_ranges import within

log = logging.getLogger(__name__)


async def settings_in(api: KubeClient, namespace: str, settings: JobSettings) -> JobSettings:
    """Return the settings for the pods of a namespace. Raises `ApiUnavailableError`."""
    if not (settings.client.resources or settings.aggregator.resources):
        return settings
    try:
        return within(settings, await api.list(LIMIT_RANGES, namespace))
    except ApiRefusedError as error:
        _warn_once(namespace, str(error))
        return settings


@lru_cache(maxsize=1000)
def _warn_once(namespace: str, refusal: str) -> None:
    remedy = "let the operator list limitranges, as the chart does"
    log.warning("pods in %s get the chart's resources, whatever a LimitRange says; %s: %s", namespace, remedy, refusal)
