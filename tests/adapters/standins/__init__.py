"""Stub packages for tests."""
