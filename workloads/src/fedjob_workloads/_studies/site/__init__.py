"""A study at a site: how its formula reads the file, and the rules by which the site refuses it.

A formula can build a small group from harmless columns, as in ``age == 97``, and sums over it would show single
patients. An expression is a tree of `Node`. A *factor* is a variable with categories or with only two values; a *table*
is a tuple of factors, such as (arm, sex), and its *cells* are the combinations of their values.

Start with `guard`, which says when each check runs. `source` and `table` read the file. `strict_rules` has the rules
and their messages; it finds small groups with `conditions` and `model_columns`. `outline` computes what is
compared between sites, and `description` tells the site's owner what leaves. In a project, `project` lists the groups
that all sites count together.

This folder may import the client, the tables and the study's mathematics. The part `trainer` calls it.
"""
