"""Seeded faults against real replica processes. docs/auditors/chaos.md describes the test."""
