"""The FederatedJob resource as typed data; start reading at `fedjob_operator._api.v1alpha1`."""
