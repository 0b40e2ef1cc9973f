"""The modules of a release, with their functions and classes."""

import importlib
import re

from tests.support.repository import DISTRIBUTIONS

ADAPTER_MODULES = (
    "fedjob_client.torch",
    "fedjob_client.flower",
    "fedjob_client.cuda.networks",
    "fedjob_client.differential.pytorch",
)


def defined_names(checkout):
    """Yield a line for each module that is not private: its name, and those of its definitions."""
    for source in (checkout / folder / "src" for folder in DISTRIBUTIONS):
        for file in sorted(source.rglob("*.py")):
            module = ".".join(file.relative_to(source).with_suffix("").parts).removesuffix(".__init__")
            names = re.findall(r"^(?:class|def|async def) ([A-Za-z]\w*)", file.read_text(), re.MULTILINE)
            if not re.search(r"\._[a-z]", module):
                yield " ".join([module, *names])


def lost_names(release, *, of_adapters):
    for line in (release.folder / "modules.txt").read_text().splitlines():
        name, *attributes = line.split()
        if name.startswith(ADAPTER_MODULES) == of_adapters:
            module = importlib.import_module(name)
            yield from (f"{name}:{each}" for each in attributes if not callable(getattr(module, each, None)))
