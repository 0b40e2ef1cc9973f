"""Write boosted trees in XGBoost's JSON format, without XGBoost.

Users can then predict and compute SHAP values with the library that they know. A *feature* is a column as XGBoost sees
it, and a *code* is the number of one of its categories. Both the command line and a site write such files, so the
folder imports only the protocol and the forest. Start with `model`.
"""
