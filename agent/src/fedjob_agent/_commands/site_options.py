"""The options with which a site outside a federation states its policy, and finds its ledgers."""

import logging
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from cyclopts.types import Directory

from fedjob_agent._dialog.options import named_path, state_dir_of
from fedjob_agent._policy.listed import TRUST_WARNING
from fedjob_agent._policy.policy_file import check_record_rules, read_rules, read_site, with_named_data
from fedjob_client._policy.mandate import MANDATE_VARIABLE
from fedjob_client._policy.policy import NO_SITE, SitePolicy, algorithm_name
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.routes import MEMBER_PORT
from fedjob_protocol._policy.script_commands import entry_problem
from fedjob_protocol._runtime.options import Port

_log = logging.getLogger(__name__)


@Parameter(name="*")
@dataclass(frozen=True)
class SiteOptions:
    """Options for the policy of a site."""

    file: Annotated[Path | None, Parameter(name="--site")] = None
    """File with the policy of this site. [default: one job may train built-in models, or the sessions of one
    server]"""
    data: Annotated[tuple[str, ...], Parameter(metavar="NAME=PATH", show_default=False, allow_config=False)] = ()
    """Dataset that jobs may use; repeatable."""
    trainer: Annotated[tuple[str, ...], Parameter(metavar="MODULE:CLASS", show_default=False, allow_config=False)] = ()
    """Trainer that jobs may use: a class, or a script with its arguments, such as 'train.py --lr 0.1'; repeatable."""
    algorithm: Annotated[tuple[str, ...], Parameter(metavar="NAME", show_default=False, allow_config=False)] = ()
    """Algorithm that jobs may run here: a built-in one, an entry point or MODULE:CLASS; repeatable."""

    def read(self) -> SitePolicy:
        """Return the policy from its file and the other options."""
        if self.file is None:
            site = NO_SITE
        elif MANDATE_VARIABLE in os.environ:  # an agent's member needs only the files of its one job
            site = read_rules(self.file)
        else:
            site = read_site(self.file)
        site = with_named_data(site, dict(map(named_path, self.data)))
        site = site.model_copy(update={"trainers": (*site.trainers, *self.trainer)})
        check_record_rules(site)
        for problem in filter(None, map(entry_problem, site.trainers)):
            _log.warning("trainers: %s", problem)
        if site.trust_researchers and MANDATE_VARIABLE not in os.environ:  # an agent says it on its screens
            _log.warning("%s", TRUST_WARNING)
        try:
            added = [algorithm_name(name) for name in self.algorithm]
        except ValueError as error:
            raise SettingsError(f"--algorithm: {error}") from None
        return site.model_copy(update={"algorithms": (*site.algorithms, *added)})


@Parameter(name="*")
@dataclass(frozen=True)
class LedgerOptions:
    """Options that find the ledgers of a member."""

    state_dir: Directory | None = None
    """The client's state directory, which holds its privacy ledgers. [default: the directory of a client with this
    --port]"""
    port: Port = MEMBER_PORT
    """The client's port, which selects the default state directory."""

    def folder(self) -> Path:
        """Return the state directory."""
        return state_dir_of(self.state_dir, self.port)
