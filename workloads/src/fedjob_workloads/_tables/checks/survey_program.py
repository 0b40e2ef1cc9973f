"""Run `rehearsal` as a program. With small tables, most of its time goes into the imports."""

import gc

if __name__ == "__main__":
    from fedjob_workloads._tables.checks.rehearsal import main

    gc.freeze()  # later collections, and the one at the exit, skip the modules
    main()
