"""Tables and studies, beside pandas and scikit-learn."""
