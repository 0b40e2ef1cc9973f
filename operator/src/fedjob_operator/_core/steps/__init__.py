"""The exchanges with the clients: rounds, which are committed, and statistics between them.

A round passes through `intents`, `opening`, `tasks`, `evaluation` and `adoption`; `retries` handles a failed attempt,
and `choice` finds the best model.
The statistics are the `survey` of tables and the evaluation, whose answers the `collector` gathers. With secure
aggregation, both kinds go through `secure_sums`. This folder may import `diagnostics`, `scheduling` and `state`. Start
with `rounds`.
"""
