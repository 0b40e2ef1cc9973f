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
      north: ed25519:5b3ae6efc3caabc82f95574261b0bf08b71754d88e865676cd296c8f4c93b17c
      south: ed25519:3691164446efcadb77fea56918140e46e5c8b80ef617cf15fefe559798a90b54
      lake: ed25519:ed158190e3ddd5a4434ef66bf586aa7b9e8ccd63b4172dbd55438675d00433e5
  recordPrivacy:
    registry:
      epsilon: 8
      delta: 1.0e-05
