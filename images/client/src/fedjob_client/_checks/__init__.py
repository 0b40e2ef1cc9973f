"""Checks that run once, without an aggregator, and then exit."""
