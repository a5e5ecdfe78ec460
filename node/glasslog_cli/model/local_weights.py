"""The options and helpers that commands share to read a model's weights."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.progress import show_reading
from glasslog_cli.output import print_error
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog.weights.tensors import Tensor
    from glasslog_artifacts.files.digest_cache import Cache
    from glasslog_artifacts.weights.model_identity import KnownModel

Main = Annotated[str | None, typer.Option(help="The weights file to use, if the folder has several models.")]
FollowLinks = Annotated[
    bool, typer.Option("--follow-links", help="Follow symbolic links out of the folder, as in the Hugging Face cache.")
]
UseCache = Annotated[
    bool, typer.Option("--cache/--no-cache", help="Reuse the digests of unchanged files from earlier runs.")
]


def read_weights(path: Location, *, main: str | None, follow: bool, cache: bool) -> KnownModel:
    """Read weights, a list of tensors or an attestation, and say if the digests came from the cache."""
    from glasslog_artifacts.weights.model_identity import identify_model

    with show_reading(path) as on_read:
        model = identify_model(path, main=main, follow=follow, cache=_open_cache(cache), on_read=on_read)
    if model.reused:
        print_error(f"digests of {quote(str(path))} came from the cache")
    return model


def _open_cache(enabled: bool) -> Cache | None:
    from glasslog_artifacts.files.digest_cache import open_user_cache

    return open_user_cache() if enabled else None


def describe_tensor(tensor: Tensor) -> dict[str, object]:
    """Return a tensor's name, type, shape and digest as JSON fields."""
    shape = list(tensor.shape)
    return {"name": tensor.name, "dtype": tensor.dtype, "shape": shape, "blake3": tensor.content.hex()}
