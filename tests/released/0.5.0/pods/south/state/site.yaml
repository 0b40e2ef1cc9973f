# The policy of this site. Jobs may do only what it allows, and the coordinator cannot change it.
# Edit it here, or with `fedjob-client set KEY=VALUE`; the agent needs no restart.
# `fedjob-client offer` shows what the coordinator sees.

# Refuse analyses that could single out a patient.
strict: true

# With secureAggregation, the coordinator learns only totals over the sites whose keys you have confirmed.
require: {secureAggregation: {federation: heart}}

# `group` names the column of the patient, so that every limit counts patients. Without it, each row counts as one.
# Columns that are not in `offer` do not exist for jobs. The draft leaves out identifiers, dates and text.
# The coordinator sees the name, kind, unit and categories of each column, and your file has to fit them.
# `allowRare` accepts further values that fewer than minCell patients have, without naming them.
# Of images and texts, jobs use only the columns that the entry names, and the coordinator sees label and classes.
# Rules stay here, such as {from: NAME_IN_THE_FILE, factor: 0.4536, missingValues: [999]}.
data:
  patients:
    name: table
    path: /recorded/south/patients.csv
    group: patient_id
    offer:
      age: {kind: Number}
      weight: {kind: Number}
      sex: {kind: Category, categories: [female, male]}
      ill: {kind: Number, categories: ["no", "yes"]}

# The models and methods that jobs may use. FedAvg stands for all that take plain updates.
# Boosted trees need builtin:trees among the trainers. Their histograms can show single rows.
trainers: ["builtin:cox", "builtin:finegray", "builtin:linear", "builtin:logistic", "builtin:mlp", "builtin:negbin", "builtin:ordinal", "builtin:poisson", "builtin:softmax"]
algorithms: [FedAvg, Newton, Study]

statistics:
  # Fewest patients who must have a value before it is named.
  minCell: 5
  # Each of these can show single rows: smaller groups, nearly the rows of an earlier job, exact times of events.
  allowSmallGroups: false
  allowSimilarRows: false
  allowEventTimes: false

report:
  # Jobs without secure sums may get the metrics and confusion matrix of a model trained on this site's data alone.
  localBaseline: false

# Ask: a person approves each job. Policy: all jobs that this file allows run at once.
approval: Policy

# Never, or Ask: jobs may bring code, which runs with your rights after a person has approved it.
code: Ask
