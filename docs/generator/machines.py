"""The state machines as diagrams and tables: rounds of the aggregator, phases of the job."""

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state import conditions
from fedjob_protocol._records import round_states as rounds
from fedjob_protocol._records.round_states import RoundEvent, RoundState
from generator.markdown import code, fence, page, table
from generator.members import member_docs


def state_machine() -> str:
    """Return the page of both machines."""
    phases = member_docs(Phase)
    return page(
        "State machines",
        "This page lists the states that a round goes through in the aggregator, and the phases of a job that you see "
        "in `status.phase`. For an explanation in prose, read [How a round works](../concepts/rounds.md) first. The "
        "[glossary](../concepts/rounds.md#glossary) explains the terms.",
        "The transitions are defined in "
        "[`round_states.py`](../../protocol/src/fedjob_protocol/_records/round_states.py) and "
        "[`conditions.py`](../../operator/src/fedjob_operator/_core/state/conditions.py). A transition that is not "
        "listed is refused.",
        "## A round",
        "A *report* is a client's update. `Masking` and `Unmasking` occur only with [secure "
        "aggregation](../consortium/secure-aggregation.md), in which the *roster* is the list of the parties whose "
        "masked updates are added.",
        fence("mermaid", _round_diagram()),
        table(("state", "meaning"), _meanings(RoundState)),
        table(("event", "meaning"), _meanings(RoundEvent)),
        table(
            ("state", "event", "next state"),
            [(code(state), code(event), code(after)) for (state, event), after in rounds.TRANSITIONS.items()],
        ),
        f"The model survives any crash in the states {_listing(rounds.DURABLE)}.",
        "## A job",
        "The phase summarises the job's conditions in one word, and a [reason](reasons.md) says why the job is in "
        f"that phase. A job leaves the phases {_listing(conditions.TERMINAL)} only if you "
        "[ask it to go on](../operate/jobs.md#continuing-a-finished-job).",
        fence("mermaid", _phase_diagram()),
        table(
            ("phase", "meaning", "may be followed by"),
            [(code(phase), phases[phase.name], _listing(conditions.TRANSITIONS[phase])) for phase in Phase],
        ),
    )


def _meanings(enumeration: type[RoundState | RoundEvent]) -> list[tuple[str, str]]:
    docs = member_docs(enumeration)
    return [(code(member.value), docs.get(member.name, "")) for member in enumeration]


def _round_diagram() -> str:
    lines = ["stateDiagram-v2", f"    [*] --> {RoundState.OPEN}"]
    lines += [f"    {state} --> {after}: {event}" for (state, event), after in rounds.TRANSITIONS.items()]
    lines.append(f"    {RoundState.EVALUATED} --> [*]")
    return "\n".join(lines)


def _phase_diagram() -> str:
    lines = ["stateDiagram-v2", f"    [*] --> {Phase.PENDING}"]
    lines += [f"    {phase} --> {after}" for phase in Phase for after in _ordered(conditions.TRANSITIONS[phase])]
    lines += [f"    {phase} --> [*]" for phase in _ordered(conditions.TERMINAL)]
    return "\n".join(lines)


def _ordered(members: frozenset[Phase]) -> list[Phase]:
    """Sort in declaration order, because set order varies between runs."""
    return [phase for phase in Phase if phase in members]


def _listing(members: frozenset[Phase] | frozenset[RoundState]) -> str:
    declared: list[Phase | RoundState] = [*Phase, *RoundState]
    return ", ".join(code(member) for member in declared if member in members)
