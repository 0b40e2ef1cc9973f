"""Algorithms as a user would write them."""

import numpy as np

from fedjob_protocol.algorithms import UPDATE, Algorithm, Analysis, Curve, Mean, Sum, Table, Text

MARKUP = "=1+1 <script>alert(1)</script> [red]"


class Survival(Analysis):
    """A cross-table, and Kaplan-Meier curves by ward on the days 0 to 11."""

    days = np.arange(12)

    def ask(self, state):
        wards = len(state.levels("Ward"))
        return {"cross": Sum((wards, len(state.levels(" SMOKER ")))), "risk": Sum((2, wards, len(self.days)))}

    def contribute(self, state, site):
        wards, time, event = site.table.indicators("Ward").T, site.table.time[:, None], site.table.event[:, None]
        at_risk, events = (time >= self.days) & ~np.isnan(event), (time == self.days) & (event == 1)
        return {"cross": wards @ site.table.indicators("smoker"), "risk": [wards @ at_risk, wards @ events]}

    def update(self, state, totals):
        at_risk, events = totals["risk"]
        survival = np.cumprod(1 - events / np.maximum(at_risk, 1), axis=1)
        return state.with_arrays(cross=totals["cross"], survival=survival).complete()

    def report(self, state):
        wards, arrays = state.levels("ward"), state.arrays
        rows = [(ward, *arrays["cross"][at]) for at, ward in enumerate(wards)]
        lines = {ward: zip(self.days, arrays["survival"][at], strict=True) for at, ward in enumerate(wards)}
        return [
            Table(title="Smokers", columns=(MARKUP, *state.levels("smoker")), rows=rows),
            Curve(title="Survival", x_label="Days", y_label=MARKUP, lines=lines),
            Text(title=MARKUP, text=f"{MARKUP}\nsecond line\x1b[2J"),
        ]


class HalfSteps(Algorithm):
    def ask(self, state):
        return {UPDATE: Mean()}

    def contribute(self, state, site):
        return {UPDATE: site.train().update}

    def update(self, state, totals):
        return state.replace(model={name: state.model[name] + totals[UPDATE][name] / 2 for name in state.model})

    def report(self, state):
        return [Text(title="Progress", text=f"{state.round} half steps")]
