"""Rounds: events, rules, and views."""
