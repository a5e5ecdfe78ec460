"""Write audit reports as files: reproducible bundles, HTML, PDF and the examiner's signature (report.md)."""
