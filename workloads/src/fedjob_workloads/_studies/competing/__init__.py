"""Competing risks: an event, such as death, that rules out the studied one.

`aalen_johansen` estimates the cumulative incidence of both *causes*, the studied and the competing event, from the
counts in `cause_table`, and `gray` compares it between groups. `fine_gray` is its regression: a Cox model on the risk
sets of `subdistribution`.

Start with `aalen_johansen`.
"""
