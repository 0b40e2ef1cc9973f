"""The kubelet's treatment of dollar signs in the environment of a container."""

import re
from collections.abc import Mapping


def expand(text: str, earlier: Mapping[str, str]) -> str:
    """Replace ``$$`` by ``$``, and ``$(NAME)`` by an earlier variable if there is one, in one pass."""
    return re.sub(
        r"\$\$|\$\(([^)]*)\)", lambda found: "$" if found[1] is None else earlier.get(found[1], found[0]), text
    )
