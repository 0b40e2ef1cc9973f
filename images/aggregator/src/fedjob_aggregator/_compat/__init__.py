"""Code that exists only for earlier releases: the old paths of modules, and adapters for removed names.

Start with `moved_modules`. This folder may import all of the aggregator, and is loaded for old names only.
"""
