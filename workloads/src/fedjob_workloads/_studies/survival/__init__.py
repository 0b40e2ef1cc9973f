"""Times to an event: Cox's model, its test of proportional hazards, and Kaplan-Meier curves.

Each event is compared with its *risk set*, the rows that are still followed at its time. With ``strata(.site)``, these
are at the same site. Otherwise the sites first find their common `event_times`, and then send sums by time, which
`disclosure` limits. `likelihood` arranges the rounds, and `efron` and `risk_sets` have the arithmetic. `periods` gives
hazard ratios that change over time, `stated_times` the survival at ``times``, and `baseline_hazard` serves risks.

The *timeline* has a *slot* for each stratum and time at which any site has events. A slot's rows at risk are summed in
one *cell*, and its tied events in a second one. The *life table* has each group's events and rows at risk at these
times. The *exits* are the times at which rows end, and the *grid* is the step to which ``timeGrid`` rounds times. A
row's *risk* is the exponential of its linear predictor. A *competing event* rules out the studied one.

Start with `cox`.
"""
