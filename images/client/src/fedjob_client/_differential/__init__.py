"""The client's part of differential privacy: training with noise, the ledgers that limit it, and what is refused.

The *unit* is what the noise hides: all that a client has (``Client``), or one row (``Record``). With ``Client``,
`clients` only clips the update, and the aggregator adds the noise. With ``Record``, the client runs DP-SGD
(`mechanism`) in our own loop: `dense` for built-in models, `pytorch` for a user's module. Before that, `pytorch_checks`
and `comparison` verify on `synthetic` examples that the `gradients` of single examples add up to the trainer's own.
`budget` charges each training to a `ledger` before it starts.

A loss with class weights divides by the mean weight of its targets: its *denominator*. The *method* says how to compute
a trainer's per-example gradients. ``attempt(f, x)`` returns ``f(x)``, or the exception that it raised.

This folder may import `_training` and the layers below it. Start with `support`.
"""
