"""One reader for tables as people save them: CSV and TSV, workbooks and parquet."""
