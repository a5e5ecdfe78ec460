"""Weigh the findings and replays for and against a model's declared origin (specs/protocol/disputes.md)."""
