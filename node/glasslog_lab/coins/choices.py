"""The 0.2.0 import path of ``glasslog_lab.watermark.classifier_labels.tabulate_choices``."""

from glasslog_lab.watermark.classifier_labels import tabulate_choices

__all__ = ["tabulate_choices"]
