"""The queries and the contribution of a round share their model."""

import numpy as np

from fedjob_client._training.site_cache import SiteCache


def test_the_model_is_kept_until_the_contribution():
    cache, params = SiteCache(), {"w": np.ones(2)}
    queried = cache.model(params, is_querying=True)
    assert cache.model(params, is_querying=False) is queried
    assert cache.model(params, is_querying=False) is not queried


def test_another_model_replaces_that_of_unfinished_queries():
    cache = SiteCache()
    cache.model({"w": np.ones(2)}, is_querying=True)
    assert not cache.model({"w": np.zeros(2)}, is_querying=False)["w"].any()
