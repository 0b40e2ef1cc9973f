"""The duration of a round, beside a bare loop."""
