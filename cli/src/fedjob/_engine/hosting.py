"""Tell a trial how a run on this machine would start the clients."""

from fedjob._engine.packing import choose_packing, process_bytes
from fedjob._engine.preloading import built_in_libraries, libraries_of
from fedjob._local.machine import this_machine
from fedjob._manifest.trial import Hosting
from fedjob_operator.api.v1alpha1 import FederatedJob


def hosting_here(job: FederatedJob, import_path: str) -> Hosting:
    """Return the libraries that a run would import, and the hosts that it would choose."""
    libraries = libraries_of(job, import_path)
    own, built_in = process_bytes(libraries), process_bytes(built_in_libraries(job))
    chosen = choose_packing(job.spec, this_machine(), own_bytes=own, built_in_bytes=built_in)
    return Hosting(libraries=libraries, chosen=chosen)
