"""Watermark a model's weights for each recipient, and measure suspects (specs/protocol/weight-watermark.md)."""
