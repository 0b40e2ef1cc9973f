defaults:
- optimizer: adam
- _self_

batch_size: 16
model:
  _target_: lesions.Classifier
  channels: 8
  optimizer: ${optimizer}
