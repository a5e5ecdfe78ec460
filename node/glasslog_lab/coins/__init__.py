"""Import paths of release 0.2.0, kept for compatibility. New code uses ``glasslog_lab.watermark``."""
