"""Models with a random intercept for each site, as R's package lme4 fits them."""
