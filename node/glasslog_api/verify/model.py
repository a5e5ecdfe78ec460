"""``glasslog.verify``: check that a download is what was released or pinned. ``verifier`` has the steps."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog_api.arguments import OneOrMany, OnProgress, StrPath, ignore_progress
from glasslog_api.verify.request import Options
from glasslog_api.verify.result import VerifiedModel
from glasslog_api.verify.verifier import Verifier
from glasslog_host.advice import python_interface


@python_interface()
def verify(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    model: StrPath,
    *,
    publisher: str | Sequence[str] | None = None,
    policy: StrPath | None = None,
    log: StrPath | None = None,
    offline: bool = False,
    name: str | None = None,
    license: OneOrMany | None = None,  # noqa: A002  the field's name
    require: OneOrMany | None = None,
    allow_self_reported: bool = False,
    strict: bool = False,
    max_age: float | None = None,
    weights_only: bool = False,
    proof: StrPath | None = None,
    made_from: OneOrMany | None = None,
    on_progress: OnProgress | None = None,
    partial: bool = False,
    allow_missing: OneOrMany | None = None,
    follow_links: bool = False,
    pinned_by: str | Sequence[str] | None = None,
    allowlist: StrPath | None = None,
    trust: str | Sequence[str] | None = None,
    accept: int | str | Sequence[int | str] | None = None,
) -> VerifiedModel:
    """Verify that a model is, file for file, what was released or pinned, and that the log has no refusal for it.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        publisher, pinned_by: Who must have released or pinned it: any of these members, publishers' names or IDs.
        policy: The trust policy. Default: ``GLASSLOG_POLICY``, then the context's. It may not be in the model's folder.
        log: A node, mirror or copy of the log. Default: ``GLASSLOG_LOG``, the context's, then the policy's addresses.
        offline: Ask no log, and rely on ``glasslog.proof``. It cannot show later withdrawals or revoked keys.
        name: The ``NAME`` or ``NAME@VERSION`` that the release must have; for a pin, ``ORG/NAME[@COMMIT]``.
        license: The SPDX licence, or licences, that must satisfy the licences of the model and its ancestors.
        require: What the lineage must have: any of ``run``, ``evaluation`` and ``replay``.
        allow_self_reported: Accept a run from which only self-reported steps, such as a quantization, lead here.
        strict: Refuse on any warning, so that a single validator's flag stops the model.
        max_age: Give no verdict from a checkpoint older than this many seconds. Default: a day, and no limit offline.
        weights_only: Compare only the tensors, however they are stored. Code and configuration are then not verified.
        proof: The proof file, if it is not ``glasslog.proof`` in the model's folder.
        made_from: The base model and, for a merge, the adapter. The recipes in the proof are then recomputed locally.
        on_progress: Called with a stage, the bytes read and the total.
        partial, allow_missing: Accept missing documents, checkpoints and other variants; and files with these patterns.
        follow_links: Read files through symbolic links that lead out of the folder, as DVC and KServe make them.
        allowlist: The file of rules to apply. Default: ``GLASSLOG_ALLOWLIST``. Other arguments can only tighten it.
        trust: The members' names and publishers' IDs whose replays and findings count, besides the validators'.
        accept: The log indices of objections that you have judged, or the code of one that has no index.

    Returns:
        The verified model. Its ``path`` is what to load, and its ``warnings`` are what to read first.

    Raises:
        VerificationError: The model was refused (``status`` 1) or no verdict was possible (2); see its ``reasons``.

    Example:
        >>> model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
        >>> model.release.name, model.release.version
        ('smol-sums', '1')
    """
    # Every other argument is a field of the options, under the same name.
    options = Options(**{key: value for key, value in locals().items() if key not in ("model", "on_progress")})
    return Verifier(options, on_progress or ignore_progress).verify(model).verdict
