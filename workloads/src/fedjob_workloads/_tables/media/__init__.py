"""The data sets ``images`` and ``texts``, whose examples are read only when they are used.

`picture_listing` and `text_files` turn a folder or a file into a *listing*: a label, a hash and a way to read each
example. To the survey, a listing is a table that has only a label. So images and texts share the classes, limits, masks
and partitions of tables. File names and texts may identify patients, so only the site's log quotes them. A file's
*form* maps the roles in a text, such as prompt and answer, to its columns.

This folder may import `reading` and the client's `_datasets`. Start with `data_sets` and `listing`.
"""
