"""Record a release: `make release-record NAME=0.2.0 COMMIT=…`."""
