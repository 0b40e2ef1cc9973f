"""Two pieces of advice that several warnings about a survival study share, before round 1 and after the fit.

One is for an effect that changes with time. The other is for a competing event. This module must not import NumPy,
since the operator uses it.
"""

from typing import Final

SEPARATE_PERIODS: Final = "name the variable in effect, and list the times that divide the follow-up in periods"


def competing_events(event: str) -> str:
    """Return the caveat about an event beside which other outcomes are censored."""
    return (
        f"with the event {event}, other outcomes count as censored; if one of them is a competing event, such as "
        "death before relapse, hazard ratios are cause-specific, and a Kaplan-Meier curve overstates the cumulative "
        "incidence; to get that, put the column itself into Surv(), and list its values in positive and competing"
    )
