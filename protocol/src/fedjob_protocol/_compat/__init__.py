"""Keep the module paths of earlier releases working.

Start with `old_names`, the import hook that every package installs. `moved_modules` is the protocol's table for it. The
hook is loaded first in every process, so it imports a module's successor only on demand.
"""
