"""The reference page of `fedjob_protocol.algorithms`, and of the base classes of strategies."""

import ast
import inspect
import re
from typing import Final

from fedjob_client.testing import simulate
from fedjob_protocol import algorithms as interface
from fedjob_protocol.algorithms import _site
from fedjob_protocol.strategies import strategy
from generator.markdown import fence, page
from generator.trainers import outline

FIRST: Final = ("Algorithm", "Analysis", "Traits", "State", "Mean", "Sum", "Each", "Totals", "Site")


def algorithms() -> str:
    """Return the page."""
    members = {**vars(_site), **vars(interface)}
    named = [members[name] for name in dict.fromkeys([*FIRST, *vars(_site), *interface.__all__])]
    classes = [kind for kind in named if inspect.isclass(kind) and kind.__module__.startswith(interface.__name__)]
    classes += [
        kind for kind in vars(strategy).values() if inspect.isclass(kind) and kind.__module__ == strategy.__name__
    ]
    blocks = []
    for kind in classes:
        source = inspect.getsource(kind)
        (definition,) = ast.parse(source).body
        assert isinstance(definition, ast.ClassDef)
        lines = [line.split("  # noqa")[0] for line in source.splitlines()]
        blocks += [f"## {kind.__name__}", fence("python", "\n".join(outline(definition, lines)))]
    signature, docstring, _ = inspect.getsource(simulate).split('"""')
    return page(
        "Algorithms",
        f'The classes of `{interface.__name__}`. `UPDATE` is `"{interface.UPDATE}"`, the usual name of the channel '
        "with the change of the model. A `Channel` is a `Mean`, a `Sum` or an `Each`, and a `Result` is a `Table`, a "
        "`Curve` or a `Text`. The traits decide [which features combine](combinations.md). `MeanStrategy` and the "
        f"classes after it are in `{strategy.__name__}`.",
        *blocks,
        "## fedjob_client.testing.simulate",
        fence("python", re.sub(r"  # noqa.*", "", f'{signature}"""{docstring}"""')),
    )
