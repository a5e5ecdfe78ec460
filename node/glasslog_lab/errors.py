"""``ArtifactError``, the former name of ``OperatingError``, kept for programs that import it from here."""

from glasslog_host.errors import OperatingError as ArtifactError

__all__ = ["ArtifactError"]
