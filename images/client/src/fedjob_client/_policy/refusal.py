"""Turn the objections that a site's rules yield into the client's exceptions."""

from collections.abc import Iterable

from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._policy.terms import Objection


def refuse(objections: Iterable[Objection]) -> None:
    """Raise the first objection, if there is one.

    The server gets the message. So the objection's advice for the site is left out, since it may quote the policy.

    Raises:
        RefusedError: The policy does not allow the job.
        SettingsError: The job's settings are invalid.
    """
    objection = next(iter(objections), None)
    if objection is None:
        return
    if objection.is_invalid:
        raise SettingsError(objection.message)
    raise RefusedError(objection.message)
