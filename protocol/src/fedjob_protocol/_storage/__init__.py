"""Files and object stores that several programs read or write.

Start with `durable`, which replaces a file safely. `job_folder` is the format of an aggregator's folder, and
`object_store` reads and writes URLs such as ``s3://``. The other modules help it, or are small file formats. This
folder may import `_runtime` and the folders below it.
"""
