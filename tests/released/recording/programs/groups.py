"""A script that fits patients with several rows, or resumes the fit: `python groups.py FOLDER`."""

import json
import sys
from pathlib import Path

import fedjob

folder = Path(sys.argv[1])
if folder.exists():
    run = fedjob.open(folder).resume()
else:
    job = fedjob.Job.from_tables(["north.csv", "south.csv"], label="smoker", group="patient")
    run = job.run(dir=folder)
print(json.dumps(run.report().to_dict()["coefficients"]))
