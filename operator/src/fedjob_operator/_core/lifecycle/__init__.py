"""The stages of a job around its rounds: acceptance, a kept volume, failure, delivery, and the time after its end.

Acceptance fixes the spec and the layout, which gives each group its client indices. This folder may import all others
of the decision, and `_validation`. Start with `acceptance`.
"""
