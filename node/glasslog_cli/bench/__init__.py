"""The ``bench`` commands, which measure speed and detection accuracy."""
