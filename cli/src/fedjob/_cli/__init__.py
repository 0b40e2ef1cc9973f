"""The command line: it parses options, calls the library and prints.

`commands` declares each command, and a module beside it carries the command out. Only this folder prints or imports
rich, and it may import every other folder. The library returns, raises, and reports its steps to an *observer*, which
here is the terminal. A command's *answer* is its result, as text or as JSON. Start with `run`.
"""
