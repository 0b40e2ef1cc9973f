"""Two pieces of advice that several warnings about a survival study share, before round 1 and after the fit.

One is for an effect that changes with time. The other is for a *competing event*, which prevents the studied one. This
module must not import NumPy, since the operator uses it.
"""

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
