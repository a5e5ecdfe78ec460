"""The steps of ``glasslog replay`` that read the log, datasets or an examiner's folder."""
