"""Add the verified uploads of a round, and compute the next model from their totals.

Updates are folded into exact sums, or spooled for a strategy that compares them. Start with `totals`, which serves
both. The writer calls this code one step at a time. It may import `_rounds`, `_storage` and the protocol.
"""
