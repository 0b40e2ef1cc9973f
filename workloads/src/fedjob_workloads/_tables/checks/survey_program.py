"""Run `rehearsal` as a program. With small tables, most of its time goes into the imports."""

import gc

from fedjob_protocol._runtime.garbage import collector_paused

if __name__ == "__main__":
    with collector_paused():
        from fedjob_workloads._tables.checks.rehearsal import main

        gc.freeze()  # later collections, and the one at the exit, skip the modules
    main()
