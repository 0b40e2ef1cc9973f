"""The one class of the user's that an aggregator runs. A request can never make it import another.

``spec.strategy.name`` may be ``module:Class``, and importing a module runs its code. So the class is fixed when the
program starts, and the request that opens a round is only compared with it.
"""

import logging
from collections.abc import Mapping
from dataclasses import dataclass

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._steps.loading import extend_path, import_class
from fedjob_protocol._user_code.folder import enter_code_folder
from fedjob_protocol._user_code.settings import has_code
from fedjob_protocol._user_code.workspace import Workspace

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class OwnClass:
    """The ``module:Class`` that the aggregator was started with, if any."""

    reference: str | None = None
    problem: str | None = None
    """Why it cannot be imported. The aggregator still serves its models, and the refusal of a round fails the job."""

    def check(self, name: str) -> None:
        """Raise `Refusal` unless the strategy of a round may be loaded."""
        if module_of(name) is None:  # a plain name, such as FedAvg
            return
        if name != self.reference:
            detail = f"strategy {quote(name)} is not known here; start the aggregator with --algorithm to allow it"
            raise Refusal(ErrorCode.BAD_REQUEST, detail)
        if self.problem is not None:
            raise Refusal(ErrorCode.BAD_REQUEST, self.problem)


def import_own_class(
    reference: str | None, path: str | None, environment: Mapping[str, str], name: str = "aggregator"
) -> OwnClass:
    """Import the class at the start, from the job's submitted code or from ``path``. ``name`` names a local copy."""
    if reference is None or not module_of(reference):
        return OwnClass()
    try:
        import_path = enter_code_folder(environment) if has_code(environment) else path
        if workspace := Workspace.read(environment):
            import_path = workspace.in_copy(workspace.enter(name, data=()), path or "")
        extend_path(import_path)
        import_class(reference)
    except (OSError, Refusal, ValueError) as error:
        _log.exception("cannot import %s", reference)
        return OwnClass(reference=reference, problem=error.detail if isinstance(error, Refusal) else str(error))
    return OwnClass(reference=reference)
