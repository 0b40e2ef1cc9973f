"""Make a training give the same bits when it is repeated, whichever libraries its trainer uses.

`library_seeds` seeds the generators that libraries keep for themselves, `keras_names` fixes the names of layers, and
`nondeterminism` remembers what cannot be fixed. This folder may import only `randomness`. Start with `library_seeds`.
"""
