"""Names of earlier releases that fedjob itself does not use.

Start with `moved_modules`, which maps each released module path to the present ones. This folder may import anything;
only the hook for old names imports it.
"""
