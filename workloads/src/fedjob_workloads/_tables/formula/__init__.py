"""Model formulas in R's notation, such as ``ill ~ arm * sex + log(crp)``, from their text to their terms.

`parser` turns the text into a `tree`, `functions` checks it against a closed list, and `terms` expands it. A *variable*
is an expression with a value in each row, such as ``log(crp)``. A *term* is a variable, or an interaction of several.
`derived` replaces the names of derived columns, and `sites` reads the conditions on the site in a subset.
Nothing evaluates text as code, and nothing here sees data.

The tree travels to the sites. This folder imports only the protocol, and no NumPy, since the operator validates
formulas. Start with `tree`.
"""
