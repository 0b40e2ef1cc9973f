"""Keep the report's compiled templates on disk. Compiling them takes twenty times as long as filling them in.

The files have only the code of the templates, and nothing of a job.
"""

from contextlib import suppress
from pathlib import Path

import jinja2
from jinja2.bccache import Bucket
from typing_extensions import override

from fedjob_protocol._codes.routes import __version__


class TemplateCache(jinja2.FileSystemBytecodeCache):
    """A folder of compiled templates. A template is compiled again if its file is outdated or cannot be used."""

    def __init__(self, folder: Path) -> None:
        super().__init__(str(folder))

    @override
    def get_source_checksum(self, source: str) -> str:
        """Include both versions, since the code also depends on the compiler and on our settings for it."""
        return super().get_source_checksum(f"{__version__} {jinja2.__version__} {source}")

    @override
    def load_bytecode(self, bucket: Bucket) -> None:
        with suppress(Exception):  # a damaged pickle can raise anything
            super().load_bytecode(bucket)

    @override
    def dump_bytecode(self, bucket: Bucket) -> None:
        with suppress(OSError):
            super().dump_bytecode(bucket)
