"""Settings of the programs, each declared once: a field is also a command option and an environment variable."""

from pathlib import Path
from typing import Annotated, Any, Final

import click
from pydantic import BaseModel, ConfigDict

PORT: Final = click.IntRange(0, 65535)
FOLDER: Final = click.Path(file_okay=False, path_type=Path)
EXISTING_FILE: Final = click.Path(exists=True, dir_okay=False, path_type=Path)
LEVELS: Final = click.Choice(["debug", "info", "warning", "error"], case_sensitive=False)


class Option:
    """Annotation of a field that is an option. Its docstring is the help text.

    Args:
        parser: Type of click, or a function that converts the text; by default the type of the default value.
        flag: Name of the option, if it is not that of the field.
        arguments: Further arguments of `click.Option`.
    """

    def __init__(self, parser: Any = None, *, flag: str | None = None, **arguments: Any) -> None:
        self.flag = flag
        self.arguments = {"type": parser, "show_default": True, "show_envvar": True, **arguments}


class CommandSettings(BaseModel):
    """Settings of every program."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    log_level: Annotated[str, Option(LEVELS)] = "info"
    """Verbosity of the log on standard error."""

    @classmethod
    def options(cls, prefix: str = "FEDJOB") -> list[click.Parameter]:
        """Return the options of the command. The environment variable of ``--log-level`` is ``PREFIX_LOG_LEVEL``."""
        found: list[click.Parameter] = []
        for name, field in cls.model_fields.items():
            if option := next((item for item in field.metadata if isinstance(item, Option)), None):
                flag = option.flag or name.replace("_", "-")
                derived = {"envvar": f"{prefix}_{flag.replace('-', '_').upper()}", "default": field.default}
                found.append(click.Option([f"--{flag}", name], help=field.description, **derived | option.arguments))
        return found


class ServerSettings(CommandSettings):
    """Settings of client and aggregator."""

    host: Annotated[str, Option()] = "127.0.0.1"
    """Address to listen on; 0.0.0.0 for all."""
    port: int
    metrics_port: Annotated[int | None, Option(PORT)] = None
    """TCP port for Prometheus, without authentication; 0 picks a free one.  [default: none]"""
    insecure: Annotated[bool, Option(is_flag=True)] = False
    """Listen beyond this machine without authentication."""
