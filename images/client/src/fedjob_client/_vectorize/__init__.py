"""``training.vectorize``: train the many small clients of one simulation process in a single computation.

With small models, a loop over clients spends its time on Python's overhead. A group trains on arrays whose first axis
is the client. Its *width* is the most lanes that train together. A client's result never depends on the other lanes, so
the digest does not depend on how clients are packed into processes. A *chunk* holds the padded batches of some
consecutive steps.

Only the built-in dense models have groups. `dense` takes their steps on a CPU, and `cuda` on a GPU. No trainer imports
this folder. Start with `group`.
"""
