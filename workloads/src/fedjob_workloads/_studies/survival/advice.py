"""Advice that several warnings about survival share. Must not import NumPy: the messages of steps use it."""

from typing import Final

SEPARATE_PERIODS: Final = (
    "fit two periods as two studies: up to a time T with Surv(pmin(time, T), event & time <= T), "
    "and after it with the subset time > T"
)


def competing_events(event: str) -> str:
    """Return the caveat about an event beside which other outcomes are censored."""
    return (
        f"with the event {event}, other outcomes count as censored; if one of them is a competing event, such as "
        "death before relapse, hazard ratios are cause-specific, and a Kaplan-Meier curve overstates the cumulative "
        "incidence; do not report the curve as a risk, or count both as the event"
    )
