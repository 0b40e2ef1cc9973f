"""Tests that run natively on macOS and Windows, and on Linux without the facilities that those lack."""
