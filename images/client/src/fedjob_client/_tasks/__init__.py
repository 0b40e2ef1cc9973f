"""The tasks of a job: download a model, train or evaluate it, upload the result.

The operator posts one *task* to each process, for a *round*, which is committed, or for a *statistic* between rounds.
One path serves both, and a single client is a host of one. `machine` says which step is next, and `runner` takes it.
`work` computes a client's answer in the trainers' thread, where clients take `turns`. A `delivery` keeps the answers
for another attempt, and sends them through `transfer`. `queries` answers the aggregator's questions within a round.
With ``training.vectorize``, `vectorized_round` collects the clients' `lanes` and trains them together.

This folder may import `_baseline`, `_lifecycle` and the layers below them. It knows neither routes nor masks. Start
with `machine`.
"""
