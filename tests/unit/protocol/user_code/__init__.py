"""Tests of fetching code and installing its requirements."""
