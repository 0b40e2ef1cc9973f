"""The types of names and secrets in a federation. Names of this form are safe in paths, URLs and terminals."""

from typing import Annotated, Final, TypeAlias

from pydantic import Field, Strict

MAX_SITES: Final = 1000

Label: TypeAlias = Annotated[str, Strict(), Field(max_length=40, pattern=r"^[a-z]([-a-z0-9]*[a-z0-9])?$")]
"""The name of a federation or a site, by the rule of ``external.members``."""
Secret: TypeAlias = Annotated[str, Field(pattern=r"^[!-~]{16,512}$")]
Signature: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{128}$")]
Certificate: TypeAlias = Annotated[str, Field(min_length=1, max_length=16 << 10)]
"""As PEM."""
