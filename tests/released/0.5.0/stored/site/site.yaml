data:
  patients:
    label: outcome
    path: patients.csv
limits:
  epochsPerRound: 5
  maxModelBytes: 64Mi
report:
  errors: type
  metrics:
  - loss
  - accuracy
trainers:
- builtin:logistic
