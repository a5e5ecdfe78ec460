"""The one plain answer about a model: a state and a few rows (specs/protocol/answer.md).

``model assess``, the first page of a report and the explorer show it. The explorer's ``claims/answer/`` has the same
modules, and tests/explorer compares the two.
"""
