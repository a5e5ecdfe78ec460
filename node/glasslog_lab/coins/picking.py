"""The 0.2.0 import path of ``glasslog_lab.watermark.classifier_labels.pick_candidate``."""

from glasslog_lab.watermark.classifier_labels import ServingKey, pick_candidate

__all__ = ["ServingKey", "pick_candidate"]
