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
      north: ed25519:f0c55330650eb130b323996dcff3039916ed28c723866de196ff2d5476358c0f
      south: ed25519:97db3c6e4885000fd024f7d65621ab5eb482445f1160247d9374e50e3453aca6
      lake: ed25519:94879268722d4f82e5ff5e2da3e20f80d043d376eb842fd4b8a9e6348a1070b1
  recordPrivacy:
    registry:
      epsilon: 8
      delta: 1.0e-05
