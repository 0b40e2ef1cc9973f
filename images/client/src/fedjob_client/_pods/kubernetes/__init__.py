"""The listener of the chart ``fedjob-site``. The chart of release 0.5.0 starts it by this path too."""
