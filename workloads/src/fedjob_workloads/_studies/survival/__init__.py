"""Times to an event: Cox's model, its test of proportional hazards, and Kaplan-Meier curves.

Each event is compared with its *risk set*, the rows that are still followed at its time. With ``strata(.site)``, these
are at the same site. Otherwise the sites first find their common `event_times`, and then send sums by time, which
`disclosure` limits. `likelihood` arranges the rounds, and `efron` and `risk_sets` have the arithmetic. `periods`
gives hazard ratios that change over time, `stated_times` the survival at ``times``, and `baseline_hazard` serves risks.

These modules import the protocol, ``regression``, ``rounds``, ``design`` and ``consent``. Start with `cox`.
"""
