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
      north: ed25519:d9ebbfc5f5144b0cb33d2e8ca6594dd1d0b3218e7ffa5c1e0660ff9d040258d6
      south: ed25519:59a033ea9dfea64e99cac74a4c2a255faf67e70f750ea35a52303e43ecbe71f0
      lake: ed25519:8e0ab71681ce713c349f28d892434879d3897b6b209ca6650b3de66b82e1a02b
  recordPrivacy:
    registry:
      epsilon: 8
      delta: 1.0e-05
