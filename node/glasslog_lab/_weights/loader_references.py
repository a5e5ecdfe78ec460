"""Find the repositories and outside paths that a model's files make a loader fetch (specs/reference/verifying.md)."""

from __future__ import annotations

from typing import NamedTuple

from glasslog_host.text_files import quote


class LoaderReference(NamedTuple):
    """A repository or a path outside the model's folder that a loader fetches or opens.

    Attributes:
        file: The model's file that names it.
        field: The field, for messages.
        value: The repository or path as the loader receives it. It is first tried as a path, relative to the
            loader's working directory.
        address: ``hf://ORG/NAME[@REVISION]``, ``hf://datasets/…`` or ``hf://kernels/…`` if the value can name
            something on the Hub; None for a plain path or a URL.
        is_model: Whether the loader takes weights from it, and not only code, a tokenizer or configuration.
    """

    file: str
    field: str
    value: str
    address: str | None
    is_model: bool

    @property
    def sentence(self) -> str:
        """The reference in words, without a full stop."""
        return f"{quote(self.file)} names {quote(self.value)} in {quote(self.field)}, which a loader fetches"
