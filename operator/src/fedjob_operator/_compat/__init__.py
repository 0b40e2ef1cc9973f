"""The code that exists only for earlier releases: old module paths, removed names, and the routes of old clients.

It may import any part of the operator. Start with `moved_modules`.
"""
