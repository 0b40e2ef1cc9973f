"""Run an algorithm: load it, call its methods, check their results, and convert them to tensors.

A *step* is one exchange: a question, each site's answer, and their totals. The aggregator commits a round, while the
answers of a statistic go to the operator. Aggregator and clients share this code, so both derive the same layout of an
upload. Start with `step`. The operator needs only `api`, and must not import `loading`, which runs the user's code.
This folder may import `_statistics` and the folders below it.
"""
