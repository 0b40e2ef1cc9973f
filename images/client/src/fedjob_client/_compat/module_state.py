"""The released location of two functions, which find the globals and class attributes that a training changes."""

from fedjob_client._lifecycle.loader import own_modules as own_modules  # noqa: PLC0414 - released here
from fedjob_client._lifecycle.module_state import digests_of as digests_of  # noqa: PLC0414 - released here
