"""Tests of training pods as Jobs."""
