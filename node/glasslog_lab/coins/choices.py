"""The 0.2.0 import path of ``glasslog_lab.watermark.labels.tabulate_choices``."""

from glasslog_lab.watermark.labels import tabulate_choices

__all__ = ["tabulate_choices"]
