"""TLS, secure sums and differential privacy: the parts that several programs share. See docs/consortium/index.md.

Start with `settings`, which is ``spec.privacy``. The other modules have three subjects:

- Access: `credentials`, `certificates` and `tls` derive all tokens and keys from one key of the job.
- Secure sums, in which each party hides its input under *masks* that cancel in the total: `secure_api`, then
  `identities`, `masks` and `masked_arrays`.
- Differential privacy: `noise` draws it, and `accountant` computes the epsilon that it spends.

This folder imports only `_numerics`, `_codes` and `wire`. Only `noise` and `masked_arrays` need NumPy.
"""
