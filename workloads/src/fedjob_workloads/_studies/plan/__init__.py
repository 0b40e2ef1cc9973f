"""The plan of a study: its main model and any further ones, which take their steps in the same rounds.

This folder divides state and sums between the models, keeps one model's failure from the others, and joins their
results. It imports ``sections`` and ``rounds``, which know only single models. Start with `progress`.
"""
