"""The operator, and the decision core that it shares with ``fedjob run``.

The operator watches FederatedJobs, starts their pods, and drives their rounds over HTTP. Models and updates never pass
through it. `_api` has the resource, `_validation` its rules, `_core` the pure decision, `_build` the documents of pods,
and `_adapters` the I/O. Of our other packages it imports only the protocol. Start with `_reconcile`.
"""
