"""Installations into empty environments. They download the pinned libraries first."""
