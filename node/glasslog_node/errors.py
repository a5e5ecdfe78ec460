"""Re-export the error classes at their original path, for programs that use the light client."""

from glasslog_host.errors import ForkedError, OperatingError, RequestError, StoreError

ConfigError = NetworkError = OperatingError

__all__ = ["ConfigError", "ForkedError", "NetworkError", "OperatingError", "RequestError", "StoreError"]
