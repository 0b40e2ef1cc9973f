"""Parts of the record that the aggregator keeps of each round, with the pure rules that judge them.

Start with `round_states`, the states that a round goes through. `provenance` tells whether a client's data or code have
changed, and `model_signature` whether clients mean the same by the model's tensors. `local_baseline` compares the
federated model with one that a site has trained alone, and `baseline_verdict` judges that. `basis` says what an
evaluation rests on. This folder imports only `_codes` and `wire`, and does no I/O.
"""
