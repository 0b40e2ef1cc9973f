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
        "This page lists the classes with which you write your own federated algorithm or strategy. An "
        "[`Algorithm`](#algorithm) decides what the sites compute and send; start with [the guide to "
        "algorithms](../contribute/algorithms.md). A [`MeanStrategy`](#meanstrategy) or a "
        "[`RobustStrategy`](#robuststrategy) only changes how the usual model updates are combined; see [Writing a "
        "strategy](../training/strategies.md). The [glossary](../concepts/rounds.md#glossary) explains the terms.",
        "A *step* is the algorithm's work in one round. A `Channel` describes one value that every site sends in a "
        "step, and how the sites' values are combined: it is a [`Mean`](#mean), a [`Sum`](#sum) or an "
        f"[`Each`](#each). The channel for the change of the model is usually named `{interface.UPDATE}`, which is the "
        "constant `UPDATE`. A `Result` is a [`Table`](#table), a [`Curve`](#curve) or a [`Text`](#text) for the job's "
        "report. An algorithm's [`Traits`](#traits) decide [which features it can be combined with](combinations.md).",
        f"Import the classes from `{interface.__name__}`, except for `MeanStrategy` and the classes after it, which "
        f"are in `{strategy.__name__}`.",
        *blocks,
        "## fedjob_client.testing.simulate",
        fence("python", re.sub(r"  # noqa.*", "", f'{signature}"""{docstring}"""')),
    )
