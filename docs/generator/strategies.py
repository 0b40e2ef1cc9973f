"""The reference of the built-in strategies, from the classes that implement them."""

from typing import Any

from fedjob_protocol.builtin import STRATEGIES, implementation
from fedjob_protocol.declaration import ENTRY_POINTS, MAX_COMPARED
from generator.markdown import code, page, table


def strategies() -> str:
    """Return the page of all strategies."""
    rows, ranges = [], dict[str, tuple[str, str, str]]()
    for name, kind in STRATEGIES.items():
        schema = kind.model_json_schema()
        required = schema.get("required", ())
        given = [_parameter(each, field, each in required) for each, field in schema["properties"].items()]
        rows.append((code(name), str(implementation(name).__doc__), ", ".join(given) or "-"))
        ranges |= {
            each: (code(each), _range(field), field["description"]) for each, field in schema["properties"].items()
        }
    return page(
        "Strategies",
        "`spec.strategy` selects how the updates of a round are combined into the next model, and "
        "`spec.strategy.parameters` has its parameters. Built-in strategies refuse unknown ones. "
        "[The guide](../training/strategies.md) explains the strategies and when to use them.",
        table(("strategy", "description", "parameters and their defaults"), rows),
        f"By default, `select` is the number of updates minus `byzantine`. Krum and MultiKrum need at least "
        f"2 * `byzantine` + 3 updates in each round, so also as `minReports`, and at most {MAX_COMPARED:,}.",
        table(("parameter", "must be", "meaning"), [ranges[each] for each in sorted(ranges)]),
        "Not all strategies [combine with all features](combinations.md). Name [your own class](algorithms.md) as "
        f"`module:Class`, or by an entry point in the group `{ENTRY_POINTS}`: "
        "[examples/12-own-strategy](../../examples/12-own-strategy/README.md).",
    )


def _parameter(name: str, field: dict[str, Any], is_required: bool) -> str:  # noqa: FBT001 - private
    default = field.get("default")
    if isinstance(default, bool):
        return f"{code(name)} {str(default).lower()}"
    return f"{code(name)} " + ("**required**" if is_required else "-" if default in (None, []) else f"{default:g}")


def _range(field: dict[str, Any]) -> str:
    """Return the range of a parameter in words, after "must be"."""
    field = field | field.get("anyOf", [{}])[0]
    if plain := {"boolean": "true or false", "string": "a text", "array": "a list"}.get(field["type"]):
        return plain
    words = {
        "minimum": "at least",
        "exclusiveMinimum": "more than",
        "maximum": "at most",
        "exclusiveMaximum": "less than",
    }
    bounds = [f"{text} {field[key]:g}" for key, text in words.items() if key in field]
    return f"{'a whole number' if field['type'] == 'integer' else 'a number'}, {' and '.join(bounds)}"
