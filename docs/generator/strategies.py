"""The reference of the built-in strategies, from the classes that implement them."""

from typing import Any

from fedjob_protocol._registry.builtin import STRATEGIES, implementation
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
        "A strategy is the rule that computes the next model from the clients' updates in a round. This page lists "
        "the built-in strategies and their parameters; [Choosing a strategy](../training/strategies.md) explains when "
        "to use which. In a manifest, set `spec.strategy.name`, and put the parameters in `spec.strategy.parameters`. "
        "A built-in strategy refuses parameters that it does not know.",
        "## Built-in strategies",
        "In the formulas, x_t is the model before round t, and Delta_t is the weighted mean of the round's updates. A "
        "dash after a parameter means that the parameter is not set by default. `Newton`, `Study` and `Boosting` are "
        "for [studies of tables](../studies/index.md).",
        table(("strategy", "description", "parameters and their defaults"), rows),
        "By default, `select` is the number of updates minus `byzantine`. Krum and MultiKrum need at least 2 * "
        "`byzantine` + 3 updates in each round, so `roundPolicy.minReports` must be at least that number. They can "
        f"compare at most {MAX_COMPARED:,} updates.",
        "## Parameters",
        table(("parameter", "must be", "meaning"), [ranges[each] for each in sorted(ranges)]),
        "## Other strategies",
        "To use [your own strategy](../training/strategies.md), name its class as `module:Class`, or by an entry "
        f"point in the group `{ENTRY_POINTS}`. [An example](../../examples/12-own-strategy/README.md) shows a complete "
        "job. Not all strategies can be [combined with all features](combinations.md).",
    )


def _parameter(name: str, field: dict[str, Any], is_required: bool) -> str:  # noqa: FBT001 - private
    default = field.get("default")
    if isinstance(default, bool):
        return f"{code(name)} {str(default).lower()}"
    if isinstance(default, str):
        return f"{code(name)} {default}"
    return f"{code(name)} " + ("**required**" if is_required else "-" if default in (None, [], {}) else f"{default:g}")


def _range(field: dict[str, Any]) -> str:
    """Return the range of a parameter in words, after "must be"."""
    field = field | field.get("anyOf", [{}])[0]
    if "$ref" in field or field["type"] == "object":
        return "a mapping"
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
