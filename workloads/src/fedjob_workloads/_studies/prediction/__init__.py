"""A formula as a risk model: its predictions for new rows, and its validation at the sites.

`equation` stores a fitted model, and `calculation` applies it. For a validation, a `risk_model` scores each site's
rows; it is the study's own, a `published` one, or one fitted `without_site`. Start with `assessment`, which compares
these scores with the outcomes. A Cox model is judged at one time, its *horizon*.
"""
