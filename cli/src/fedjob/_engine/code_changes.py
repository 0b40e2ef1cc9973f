"""Warn if a run is resumed with other code. That is allowed, since it may be a correction.

A new run records a digest of the user's Python files in an annotation, and ``--resume`` compares it.
"""

import hashlib
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._manifest.checks import own_modules
from fedjob._observer import warn
from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import is_finished
from fedjob_protocol._registry.references import module_of

DIGEST_ANNOTATION: Final = "fedjob.dev/code-digest"


def with_code_digest(job: FederatedJob, code: Code, frozen: Collection[str] = ()) -> FederatedJob:
    """Return the job with the digest of the Python files that its trainers and algorithm import, if known.

    The run keeps its own copy of the ``frozen`` files, so these do not count.
    """
    modules = own_modules(job)
    scripts = [command.script for command in scripts_of(job.spec).values()]
    digest = None
    with suppress(UsageError, OSError):  # without a digest, only the warning is lost
        files = _files(code, modules, scripts) if modules or scripts else {}
        sources = [files[name] for name in sorted(files) if name.endswith(".py") and name not in frozen]
        if sources:
            digest = hashlib.sha256(b"\0".join(sources)).hexdigest()
    return job.with_annotation(DIGEST_ANNOTATION, digest)


def _files(code: Code, modules: list[str], scripts: list[str]) -> Mapping[str, bytes]:
    from fedjob._cluster.code.selection import Selection  # noqa: PLC0415 - slow, and built-in models have no code

    return Selection(code, modules, scripts=scripts, stays_here=bool(scripts)).files


def warn_of_changes(stored: FederatedJob, wanted: FederatedJob) -> None:
    """Warn if the remaining rounds will run other code than the run started with."""
    before = stored.metadata.annotations.get(DIGEST_ANNOTATION)
    now = wanted.metadata.annotations.get(DIGEST_ANNOTATION)
    if before and now and before != now and not is_finished(stored.status):
        first = stored.status.rounds.committed + 1
        has_own_algorithm = bool(module_of(wanted.spec.strategy.name))
        files = "files of the algorithm or the trainer" if has_own_algorithm else "trainer's files"
        warn(f"warning: the {files} have changed since the run started; the new code runs from round {first} on")
