"""Boosted trees, beside XGBoost."""
