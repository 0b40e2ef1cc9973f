"""Comparisons with Flower."""
