data:
  patients:
    name: table
    label: ill
    classes: &id001
    - 0
    - 1
    path: patients.csv
  registry:
    name: table
    label: ill
    classes: *id001
    path: registry.csv
    numeric:
    - age
trainers:
- builtin:logistic
statistics: {}
require:
  secureAggregation:
    parties:
      north: ed25519:7188d7ee66a861d3e8ffcd4a897772d31a470605048d422cc249f550766f3fed
      south: ed25519:78a8246e17da4c513b70cd8f6f921d86dd9326c1aa6df11c81f3d341caa3a6a8
      lake: ed25519:14ea1de45e2c3920866b9cc3453b854b54102a5887f3e45252499f4cb0bcec7a
  recordPrivacy:
    registry:
      epsilon: 8
      delta: 1.0e-05
