"""Keep the operator from driving jobs under an outdated CRD, which could drop fields such as ``spec.privacy``."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._api.outdated_crds import OPENAPI_PATH, UPDATE_CRDS, crd_problem
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError

log = logging.getLogger(__name__)
RETRY_SECONDS: Final = 5.0
CHECK_SECONDS: Final = 300.0
"""Interval at which a running operator checks that its CRDs are still current."""


@dataclass(eq=False)
class CrdGuard:
    """Compares the cluster's CRDs with the fields of this release."""

    api: KubeClient
    refusal: str | None = None
    """Why the operator does not work, with the step to take."""

    async def until_current(self) -> None:
        """Wait until the CRDs have all fields."""
        while not await self._is_checked() or self.refusal:  # noqa: ASYNC110 - it polls the API server
            await asyncio.sleep(RETRY_SECONDS)

    async def until_outdated(self) -> None:
        """Wait until a CRD lacks a field."""
        while not self.refusal:
            await asyncio.sleep(CHECK_SECONDS)
            await self._is_checked()

    async def _is_checked(self) -> bool:
        """Update `refusal`; return false if the API server does not answer."""
        problem = None
        try:
            with suppress(ApiRefusedError):  # there is no CRD yet, which the watches report, or the cluster hides it
                problem = crd_problem(await self.api.read(OPENAPI_PATH))
        except ApiUnavailableError as error:
            log.warning("cannot check the CRDs: %s", error)
            return False
        refusal = problem and f"{problem}; {UPDATE_CRDS}"
        if refusal and refusal != self.refusal:
            log.error("not running any job: %s", refusal)
        self.refusal = refusal
        return True
