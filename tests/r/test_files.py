"""Files that R's haven writes are read as the table that it had."""

import numpy as np
import pytest

from fedjob_client.errors import DataError
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table
from tests.r.rscript import run_r
from tests.unit.client.datasets.test_reading import values

WRITE = """
library(haven)
d <- data.frame(
  arm = factor(c("placebo", "drug", NA), c("placebo", "drug")),
  kg = structure(c(70.5, NA, 81), label = "Body weight"),
  seen = as.Date(c("1948-02-29", NA, "2021-03-14")),
  at = as.POSIXct(c("2021-03-14 18:00:00", NA, "1959-01-01 06:00:00"), tz = "UTC")
)
saveRDS(d, "d.rds"); save(d, file = "d.rda", compress = "bzip2")
write.csv(d, gzfile("d.csv.gz"), row.names = FALSE)
s <- d; s$arm <- as.character(d$arm)
write_xpt(s, "v5.xpt", version = 5); write_xpt(s, "v8.xpt")
s <- d; s$kg[2] <- tagged_na("a")
write_dta(s, "old.dta", version = 10); write_dta(s, "new.dta")
s$kg <- labelled_spss(c(70.5, 998, 81), c(refused = 998), na_range = c(990, Inf), label = "Body weight")
write_sav(s, "d.sav"); write_sav(s, "d.zsav", compress = "zsav")
list(seen = as.numeric(d$seen), at = as.numeric(d$at) / 86400)
"""


def test_each_format_gives_the_table(tmp_path):
    days = run_r(WRITE, tmp_path)
    for name in ("d.csv.gz", "v5.xpt", "v8.xpt", "old.dta", "new.dta", "d.sav", "d.zsav"):
        columns = read_table(tmp_path / name, FileFormat(), Wanted(dates=frozenset(days))).columns
        assert (values(columns["arm"]), values(columns["kg"])) == (["placebo", "drug", None], [70.5, None, 81]), name
        assert columns["kg"].title == ("" if "csv" in name else "Body weight")
        for key, expected in days.items():
            np.testing.assert_array_equal(columns[key].days, np.array(expected, float), name)
    for name in ("d.rds", "d.rda"):
        with pytest.raises(DataError, match=r"write\.csv"):
            read_table(tmp_path / name, FileFormat(), Wanted())
