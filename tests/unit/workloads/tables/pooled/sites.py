"""The sites of a project in one process. Their counts are added without masks."""

from dataclasses import replace

import numpy as np

from fedjob_client._policy.admission import permitted
from fedjob_client.errors import ClientError
from fedjob_client.trainer import ClientContext
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.pooled.judge import judge
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.pooled.submission import Terms
from fedjob_workloads._tables.pooled.withdrawal import hiding_set
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.site.source import TableJob
from fedjob_workloads._tables.site.workload import cohort_rows, trainer_part_of
from tests.unit.client.policy.strict_member import Member, study

LEVELS = {"ill": [0, 1], "sex": ["female", "male"], "a": [0, 1], "b": [0, 1], "stage": [1, 2, 3]}


def made_up(sites=3, rows=120, seed=0):
    """Return the columns of each site. No patient is 50 years old."""
    random = np.random.default_rng(seed)
    return [
        {
            **{name: random.choice(levels, rows) for name, levels in LEVELS.items()},
            "age": random.choice([*range(30, 50), *range(51, 80)], rows),
            "weight": random.normal(78, 12, rows).round(1),
            "crp": random.lognormal(1, 1, rows).round(2),
        }
        for _ in range(sites)
    ]


class Sites:
    """``tables`` has the columns of each site. After a change to them, call `freeze`."""

    def __init__(self, folder, tables, levels=LEVELS, incomplete=(), group=None, min_cell=5):
        self.tables = [dict(table) for table in tables]
        self.group = group
        self.min_cell = min_cell
        self.ledger = Ledger()
        self.epoch = 0
        self.since = [np.zeros(len(table["age"]), int) for table in tables]
        self.without_cover = ()
        self.has_changed = False
        self.totals = []
        names = [name for name in tables[0] if name != group]
        self.project = Project(
            name="study",
            purpose="A test",
            researchers=["analyst"],
            data="patients",
            columns=names,
            complete=[name for name in names if name not in incomplete],
            until="2100-01-01",
            hub="ed25519:" + "0" * 64,
            revision=1,
            keys={},
            declared=[_declared(name, tables[0][name], levels.get(name)) for name in names],
        )
        self.members = []
        for number, table in enumerate(tables):
            (folder / str(number)).mkdir(parents=True)
            self.members.append(
                Member(folder / str(number), table, entry={"header": 1} | ({"group": group} if group else {}))
            )
        self.freeze()

    def freeze(self):
        wanted = Wanted(dates=frozenset(self.project.columns)).with_roles(self.group)
        self.rows = []
        for member, columns, since in zip(self.members, self.tables, self.since, strict=True):
            member.write(columns)
            table = read_table(member.folder / "rows.csv", TableParameters(header=1), wanted)
            self.rows.append(cohort_rows(self.project, table, since, self.epoch))

    def ask(self, formula, *, is_exception=False, is_resumed=False, **parameters):
        """Return the verdict, which has to be the same at all sites, and store its ledger."""
        job = study(formula, **parameters)
        dialogues = [self._dialogue(site, job, is_exception, is_resumed) for site in range(len(self.rows))]
        self.totals = []
        answers = [_resumed(dialogue, None) for dialogue in dialogues]
        while isinstance(answers[0], list):
            self.totals.append([sum(counts) for counts in zip(*answers, strict=True)])
            answers = [_resumed(dialogue, self.totals[-1]) for dialogue in dialogues]
        verdict = answers[0]
        assert all(answer == verdict for answer in answers)
        assert len(self.totals) <= 10
        if verdict.refusal:
            assert verdict.ledger == self.ledger
            assert len(verdict.refusal) < MAX_MESSAGE
        else:
            self.ledger = Ledger.model_validate_json(verdict.ledger.model_dump_json())
            self.has_changed = False
        return verdict

    def refusal(self, formula, **parameters):
        return self.ask(formula, **parameters).refusal or ""

    def analysis(self, formula, **parameters):
        """Return an analysis as the first site sees it."""
        config = permitted(self.members[0].site, study(formula, **parameters))
        return trainer_part_of(config).project_analysis(config, self.project, self.rows[0])

    def hiding(self, site, row):
        patients = self.tables[site].get(self.group, np.arange(len(self.rows[site])))
        return hiding_set(self.ledger, self.rows[site], patients == patients[row], self.min_cell)

    def leave_out(self, site, flags):
        self.tables[site] = {name: values[~flags] for name, values in self.tables[site].items()}
        self.since[site] = self.since[site][~flags]
        self.has_changed = True
        self.freeze()

    def refresh(self, added):
        self.epoch += 1
        for site, new in enumerate(added):
            self.tables[site] = {name: np.r_[values, new[name]] for name, values in self.tables[site].items()}
            self.since[site] = np.r_[self.since[site], np.full(len(new["age"]), self.epoch)]
        self.freeze()

    def _dialogue(self, site, job, is_exception, is_resumed):
        policy = self.members[site].site
        config = permitted(policy, job)
        part = trainer_part_of(config)
        context = ClientContext(index=site, name="site", group="sites", seed=0, model=config.model, data=config.data)
        table_job = TableJob(config, context, policy.statistics)

        def local_ok(is_pooled, _model):
            clearance = Clearance(is_pooled=is_pooled, min_cell=self.min_cell, is_exception=is_exception)
            source = part.open_table(replace(table_job, clearance=clearance)).source
            try:
                source.strict_rules.check(source.site.frame, ())
            except ClientError:
                return False
            # The rules have to count the rows that the study analyses.
            counted = self.rows[site].column(analysis.submission(self.ledger).analysed)
            assert np.array_equal(np.flatnonzero(counted), source.site.frame.rows)
            return True

        terms = Terms(
            min_cell=self.min_cell,
            min_rows=10,
            max_parameter_ratio=0.33,
            local_ok=local_ok,
            gives_cover=site not in self.without_cover,
            is_exception=is_exception,
            has_changed=self.has_changed,
            is_resumed=is_resumed,
        )
        analysis = part.project_analysis(config, self.project, self.rows[site])
        return judge(self.ledger, analysis, self.rows[site], terms)


def _declared(name, values, levels):
    kind = {"U": "Category", "M": "Date"}.get(values.dtype.kind, "Number")
    return {"name": name, "kind": kind, "categories": levels and [*map(str, levels)]}


def _resumed(dialogue, totals):
    try:
        return dialogue.send(totals)
    except StopIteration as end:
        return end.value
