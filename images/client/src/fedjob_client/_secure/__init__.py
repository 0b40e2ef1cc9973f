"""A client's side of secure aggregation, in which the server learns only the sum of the sites' answers.

A party, which is one client's process or a host, announces a fresh key in a signed statement (*ready*). The statements
of all parties are the roster. The party checks the roster, and sends its *input*, the total of its clients' answers as
integers, under two kinds of masks: one for each peer, which cancel in the sum, and a *self mask*, which does not. Last,
it stores the seal, a digest of the parties and their inputs, and *reveals* the seed of its self mask.
protocol/README.md lists the messages.

A statement has two digests. The *context* covers the job, the round and their settings. The *terms* cover the site's
list of peers, its trainer and its data settings. A site's *rule* is ``require.secureAggregation``, which lists the keys
of its peers.

`party` and `rosters` have the rules, and `folder` the files that enforce them across restarts. `masked_upload`,
`masked_reply` and `query_masks` apply them to rounds, statistics and queries. `summand` and `large_data` keep an
update in its own type, and `masked_body` masks it during its upload. This folder may import `_tasks` and the layers
below it. Start with `party`.
"""
