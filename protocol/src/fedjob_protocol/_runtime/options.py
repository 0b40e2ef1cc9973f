"""Settings of the programs, each declared once: a field is also a command option and an environment variable.

They are dataclasses because cyclopts skips its validators for pydantic models. pydantic-settings 2.16 parses faster,
but accepts a hidden field, such as a token, as an option.
"""

import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Final, NoReturn

from cyclopts import App, ArgumentCollection, CycloptsError, Parameter, Token, config, validators
from typing_extensions import override

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._runtime.connection_strings import is_connection_string
from fedjob_protocol._runtime.process import EXIT_USAGE

NO_OPTION: Final = Parameter(parse=False)
"""Marks a field that only the program sets, such as a token: other users can read a command line."""


def between(least: int, most: int | None = None) -> Parameter:
    """Limit an option to a range of whole numbers."""
    limits = validators.Number(gte=least, lte=most)
    return Parameter(converter=_whole_number, validator=limits, metavar=f"{least}..{most or ''}")


def _whole_number(_type: type, tokens: Sequence[Token]) -> int:
    text = tokens[-1].value  # of a repeated option, the last value counts
    try:
        return int(text)  # cyclopts would round 1.5
    except ValueError:
        raise ValueError(f"{text!r} is not a whole number.") from None


def _split(_type: type, tokens: Sequence[Token]) -> tuple[str, ...]:
    names = [part.strip() for part in tokens[-1].value.split(",")]
    return tuple(name for name in names if name)


Port = Annotated[int, between(0, 65535)]
CommaSeparated = Annotated[tuple[str, ...], Parameter(converter=_split, show_default=False)]
LogLevel = StrEnum("LogLevel", ["DEBUG", "INFO", "WARNING", "ERROR"])


@Parameter(name="*")  # its fields are options without a prefix
@dataclass(frozen=True, kw_only=True)
class CommandSettings:
    """Settings of every program. The docstring of a field is its help text."""

    log_level: LogLevel = LogLevel.INFO
    """Verbosity of the log on standard error."""


@dataclass(frozen=True, kw_only=True)
class ServerSettings(CommandSettings):
    """Settings of client and aggregator."""

    host: str = "127.0.0.1"
    """Address to listen on; 0.0.0.0 for all of IPv4, :: for IPv6 too."""
    port: Port
    metrics_port: Port | None = None
    """TCP port for Prometheus, without authentication; 0 picks a free one. [default: none]"""
    insecure: bool = False
    """Listen beyond this machine without authentication."""


class _Environment(config.Env):
    """Reads only exact names, and skips empty values; `config.Env` would take ``FEDJOB_PORT_80_TCP`` for ``--port``."""

    @override
    def __call__(self, app: App, commands: tuple[str, ...], arguments: ArgumentCollection) -> None:
        for argument in arguments.filter_by(parse=True):
            command_values = [token.value for token in argument.tokens if token.source == "cli"]
            if "" in command_values and not argument.is_flag():  # as from --server-ca "$UNSET"
                raise CycloptsError(msg=f"{argument.name} needs a value.")
            has_variable = argument.parameter.allow_config and not argument.children  # a whole dataclass has none
            if command_values or not has_variable:
                continue
            variable = self.prefix + argument.name.removeprefix("--").replace("-", "_").upper()
            other_variables = argument.parameter.env_var or ()
            set_names = [name for name in (variable, *other_variables) if os.environ.get(name)]
            argument.tokens = [Token(keyword=name, value=os.environ[name], source="env") for name in set_names[:1]]


def program(name: str, *, prefix: str = "FEDJOB_", epilogue: str | None = None) -> App:
    """Return the command line of a program. The environment variable of ``--log-level`` is ``{prefix}LOG_LEVEL``."""

    def refuse(error: CycloptsError) -> NoReturn:
        # A connection string without quotes falls apart into arguments, which the error would list.
        has_password = any(map(is_connection_string, getattr(error, "unused_tokens", None) or ()))
        text = "an unknown argument may hold a password; a database's URL must have none." if has_password else error
        sys.stderr.write(f"{name}: {text} See --help.\n")  # one line, for logs; cyclopts would draw a box
        sys.exit(EXIT_USAGE)

    return App(
        name=name,
        version=f"{name}, version {__version__}",
        config=_Environment(prefix, command=False),
        default_parameter=Parameter(negative=(), allow_repeating=True),  # the last value counts
        help_epilogue=epilogue,
        error_formatter=refuse,
    )
