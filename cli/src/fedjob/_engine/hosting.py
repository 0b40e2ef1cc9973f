"""Tell ``fedjob try`` which clients a run on this machine would put into one process."""

from pathlib import Path

from fedjob._engine.packing import choose_here
from fedjob._engine.preloading import libraries_of
from fedjob._local.machine import this_machine
from fedjob._manifest.trial import Hosting
from fedjob_operator._api.v1alpha1 import FederatedJob


def hosting_here(job: FederatedJob, import_path: str, home: Path) -> Hosting:
    """Return the libraries that a run would import, and the hosts that it would choose for custom trainers."""
    has_custom_trainer = any(group.trainer for group in job.spec.client_groups)
    # Without a home, no client's memory is measured, which saves seconds.
    chosen, _ = choose_here(job, this_machine(), import_path, home if has_custom_trainer else None)
    return Hosting(libraries=libraries_of(job, import_path), chosen=chosen)
