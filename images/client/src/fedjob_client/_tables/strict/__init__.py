"""The rules of a policy with ``strict: true`` that need the site's rows."""
