"""Times to an event: Cox's model, its test of proportional hazards, and Kaplan-Meier curves."""
