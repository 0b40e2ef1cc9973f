"""The tasks of a job: download a model, train or evaluate it, upload the result.

The operator posts one task to each process, for a round, which is committed, or for a statistic. One path serves both,
and a single client is a host of one. `machine` says which step is next, and `runner` takes it. `work` computes a
client's answer in the trainers' thread, where clients take `turns`. A `delivery` keeps the answers for another attempt,
and sends them through `transfer`. `queries` answers the aggregator's questions within a round. With
``training.vectorize``, `vectorized_round` trains several clients together.

A task's *work* computes the clients' answers, and its *delivery* holds and sends them. A client is *missing* until its
answer is computed, and *settled* once the recipient has its answer or its failure. An answer's *terms* are a digest of
the site's settings, for secure sums. A *respondent* computes one client's answers to queries. A *job* here is one
client's configuration with its loaded trainer.

This folder may import `_baseline`, `_lifecycle` and the layers below them. It knows neither routes nor masks. Start
with `machine`.
"""
