"""Open the address at which external clients register, and tell them how to join.

``fedjob run --listen`` and ``fedjob server`` refuse an address that other machines can reach without a token, or
without the TLS that the job demands. Each member that the manifest names needs its own token.
"""

import os
import shlex
import socket
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedjob._engine.security import TLS_CERT_VARIABLE, TLS_KEY_VARIABLE
from fedjob._errors import ManifestError, UsageError
from fedjob._manifest.workload import drafting_of
from fedjob._observer import option
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import (
    built_in_model,
    client_privacy,
    federation_of,
    scripts_of,
    strategy_settings,
    traits,
)
from fedjob_operator._api.spec import External
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._messages.registration import MEMBER_TOKENS_VARIABLE, REGISTRATION_TOKEN_VARIABLE
from fedjob_protocol._registry.builtin import DATA_SETS, STRATEGIES
from fedjob_protocol._runtime.process import (
    INSECURE_VARIABLE,
    CannotListenError,
    base_url,
    check_reach,
    listen,
    reaches_others,
)
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import ClientConfig


def check_registration(host: str, groups: Sequence[External], environment: Mapping[str, str]) -> None:
    """Refuse an address that other machines can reach if clients need no token to register.

    Args:
        host: The address.
        groups: Groups of clients that register. If all name their members, no common token is needed.
        environment: The aggregator's environment.

    Raises:
        FedjobError: If it is such an address, or a member has no token of its own.
    """
    for group in groups:
        check_member_tokens(group.members)
    admits_only_members = all(group.members for group in groups)
    if os.environ.get(REGISTRATION_TOKEN_VARIABLE) or admits_only_members:
        return
    problem = f"anyone may register without {REGISTRATION_TOKEN_VARIABLE}"
    try:
        check_reach(host, problem, is_insecure=environment.get(INSECURE_VARIABLE) == "1")
    except CannotListenError as error:
        raise UsageError(str(error)) from error


def check_member_tokens(members: Sequence[str]) -> set[str]:
    """Check that each member has a token of its own in the folder in ``FEDJOB_MEMBER_TOKENS``; return the tokens.

    Raises:
        FedjobError: If one has none, or that of another one.
    """
    folder = Path(os.environ.get(MEMBER_TOKENS_VARIABLE, ""))
    owners: dict[str, str] = {}
    for name in members:
        try:
            token = (folder / name).read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError):
            token = ""
        if not token:
            message = f"member {name} has no token: write one to {folder / name}"
            to_exclude = "to keep that site out, write one that it does not know"
            raise UsageError(f"{message} ({MEMBER_TOKENS_VARIABLE} names the folder); {to_exclude}")
        if other := owners.get(token):
            raise UsageError(f"the members {other} and {name} have the same token")
        owners[token] = name
    return set(owners)


def open_address(host: str, port: int, *, option: str, environment: Mapping[str, str]) -> socket.socket:
    """Open a listening socket, and check the certificate for it.

    Raises:
        FedjobError: If it cannot be opened; the message names the ``option`` of the port.
    """
    if certificate := environment.get(TLS_CERT_VARIABLE):
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, environment.get(TLS_KEY_VARIABLE))
        except (OSError, ssl.SSLError) as error:
            is_wrong_key = any(text in str(error) for text in ("MISMATCH", "NO_CERTIFICATE_ASSIGNED"))
            reason = "the key does not belong to it" if is_wrong_key else error
            raise UsageError(f"--tls-cert {certificate} cannot be used: {reason}") from error
    try:
        return listen(host, port, option=option)
    except CannotListenError as error:
        raise UsageError(str(error)) from error


def public_url(listening: socket.socket, environment: Mapping[str, str]) -> str:
    """Return the URL at which clients on this machine reach a server."""
    url = base_url(listening)
    return url.replace("http://", "https://", 1) if environment.get(TLS_CERT_VARIABLE) else url


def join_command(job: FederatedJob, url: str) -> str:
    """Return the command with which an external client joins a job."""
    token = f"{REGISTRATION_TOKEN_VARIABLE}=… " if _needs_token(job) else ""
    path = "PYTHONPATH=. " if script_options(job) else ""  # a site finds scripts only on its import path
    return (
        f"{token}{path}SERVER_URL={url} fedjob-client{_data_options(job)}{algorithm_option(job)}{script_options(job)}"
    )


def script_options(job: FederatedJob) -> str:
    """Return the options with which a site allows the scripts of the external groups, with their arguments."""
    groups = job.spec.client_groups
    commands = {command.text for position, command in scripts_of(job.spec).items() if groups[position].external}
    return "".join(f" --trainer {shlex.quote(command)}" for command in sorted(commands))


def algorithm_option(job: FederatedJob) -> str:
    """Return the option with which a site allows the job's algorithm, unless its policy does by default."""
    algorithm = ClientConfig.naming(strategy_settings(job.spec))["algorithm"]  # None if sites need not be told of it
    if not algorithm or _site_instructions(job):
        return ""
    return f" --algorithm {algorithm.name}"


def algorithm_hints(job: FederatedJob) -> list[str]:
    """Return what the coordinator has to tell the sites about the job's algorithm."""
    if instructions := _site_instructions(job):
        return instructions
    if not algorithm_option(job):
        return []
    name = strategy_settings(job.spec).name
    code = "" if name in STRATEGIES else ", and needs it installed or on PYTHONPATH"
    return [f"each site runs a part of {name}{code}; `fedjob-client check` with the manifest shows what it sends"]


def _site_instructions(job: FederatedJob) -> list[str]:
    """Return the lines, if any, with which the job's workload replaces the general advice for sites."""
    return drafting_of(job.spec).site_instructions(_data_names(job))


def _data_names(job: FederatedJob) -> set[str]:
    """Return the data sets of the external groups: each group's own, or else the job's."""
    groups = [group for group in job.spec.client_groups if group.external is not None]
    data = [group.data if group.data is not None and group.data.name else job.spec.data for group in groups]
    return {source.name for source in data if source is not None and source.name}


def _data_options(job: FederatedJob) -> str:
    """Return the options for the data that external clients of a job have to name."""
    names = _data_names(job)
    # Analyses without training, tables, fine-tuning and privacy need settings that only a site's policy file has.
    is_analysis = not traits(job.spec).trains
    if is_analysis or "table" in names or built_in_model(job.spec).data_set or client_privacy(job.spec):
        return " --site site.yaml"
    known_without_option = set(DATA_SETS) - {IMAGES, TEXTS}
    return "".join(f" --data {name}=FILE" for name in sorted(names - known_without_option))


def _needs_token(job: FederatedJob) -> bool:
    has_members = any(group.external and group.external.members for group in job.spec.client_groups)
    return has_members or bool(os.environ.get(REGISTRATION_TOKEN_VARIABLE))


def open_listening(
    job: FederatedJob, address: tuple[str, int] | None, environment: Mapping[str, str]
) -> socket.socket | None:
    """Open the address at which clients register themselves, if it is given.

    Raises:
        FedjobError: If it is missing, not safe or in use.
    """
    if federation_of(job.spec):  # its sites connect to the federation's server instead
        return None
    external = {index: group.external for index, group in enumerate(job.spec.client_groups) if group.external}
    if address is None:
        if not external:
            return None
        message = f"its clients register at the aggregator; set its address with {option('--listen')} 127.0.0.1:9000"
        raise ManifestError([Problem(f"spec.clientGroups[{min(external)}].external", message)])
    host, port = address
    if external:
        check_registration(host, [*external.values()], environment)
    check_certificate(job, host, environment)
    return open_address(host, port, option=option("--listen"), environment=environment)


def check_certificate(job: FederatedJob, host: str, environment: Mapping[str, str]) -> None:
    """Raise `UsageError` if a job demands TLS, and other machines could reach it without."""
    if client_privacy(job.spec) and not environment.get(TLS_CERT_VARIABLE) and reaches_others(host):
        problem = f"spec.privacy demands TLS, but there is no certificate to listen on {host} with"
        remedy = f"give one with {option('--tls-cert')}, or listen on 127.0.0.1 behind a proxy that adds TLS"
        raise UsageError(f"{problem}; {remedy}")
