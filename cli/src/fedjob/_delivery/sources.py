"""The places from which the writer reads rounds and models. The job itself comes from its environment."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from typing_extensions import override

from fedjob._cluster.job import paged_rounds
from fedjob._local.folder import RunFolder
from fedjob._local.http import call
from fedjob._local.large_files import downloaded
from fedjob._results.source import ResultSource
from fedjob_operator._api.results import SOURCE_VARIABLE
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes import routes
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol._privacy.credentials import SHOWN_VARIABLE, TLS_AUTHORITY_VARIABLE
from fedjob_protocol.aggregator_api import RoundRecord


def source_in(environment: Mapping[str, str], job: FederatedJob) -> ResultSource:
    """Return the source that the environment names."""
    place = environment[SOURCE_VARIABLE]
    if not place.startswith(("http://", "https://")):
        return TrainedRun(Path(place), job)
    authority = environment.get(TLS_AUTHORITY_VARIABLE)
    return AggregatorSource(job=job, url=place, token=environment[SHOWN_VARIABLE], authority=authority)


class TrainedRun(RunFolder):
    """A local run whose stored job is not Complete yet."""

    def __init__(self, path: Path, job: FederatedJob) -> None:
        super().__init__(path)
        self._job = job

    @override
    def load(self) -> FederatedJob:
        return self._job


@dataclass(frozen=True, slots=True, kw_only=True)
class AggregatorSource:
    """A job's aggregator, called from another pod of that job."""

    job: FederatedJob
    url: str
    token: str = field(repr=False)
    authority: str | None
    """Certificate of the job's authority, if it has TLS."""

    @property
    def target(self) -> str:
        """The job as commands name it."""
        return f"{self.job.metadata.name} -n {self.job.metadata.namespace}"

    def load(self) -> FederatedJob:
        """Return the job."""
        return self.job

    def is_running(self) -> bool:
        """Return true, as for any job on a cluster."""
        return True

    def rounds(self, _job: FederatedJob, /) -> list[RoundRecord]:
        """Read the round log."""
        return paged_rounds(self._read)

    def model(self, _job: FederatedJob, round_number: int, /) -> tuple[Block, str]:
        """Return the model of a round and its path."""
        path = routes.model_path(round_number)
        return downloaded(partial(self._read, path)), path

    def _read(self, path: str, write: Callable[[bytes], None] | None = None) -> bytes:
        headers = {routes.TOKEN_HEADER: self.token, **routes.VERSIONS}
        return call(self.url + path, "the aggregator", headers=headers, authority=self.authority, write=write)
