"""The aggregator: stages, verifies and folds updates, commits rounds, serves models. It contains no model code.

A request passes from `_http` to `_service`, which asks the state machine in `_rounds`, and lets `_writer` change sums
and files. Start with `_rounds`. The program imports only the protocol. It uses no GPU: it sums at nearly the rate of a
socket, and so its image needs no CUDA.
"""
