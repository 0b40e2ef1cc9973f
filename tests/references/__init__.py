"""Accountant and noise beside other libraries, which run in an environment of their own."""
