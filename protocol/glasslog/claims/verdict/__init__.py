"""Decide what the log has against a release or a pin (specs/protocol/verdict.md).

Every reader calls one function, ``release_status``, so all commands give the same verdict. It takes an attestation and
a view of the log (``Claims``), and returns *objections*. An objection is a refusal, a warning or a note.

Start with ``release_status.py``, which runs the checks in numbered steps. The other modules have one job each:

- ``withdrawal_checks``: was the release or pin withdrawn, or were its weights?
- ``signer_checks``: can its signature be relied on?
- ``version_check``: did its name and version already stand for other files?
- ``lineage_checks``: was a model, dataset or run that it was made from withdrawn, or signed with a stolen key?
- ``adverse_results``: did a replay of its training diverge, or does a test link it to another model?
- ``pin_checks``: do other pins of the same commit agree, and what do a pin's bases have against them?
- ``corroboration``: does a warning come from enough validators, or from a chosen author, to refuse?
- ``objections``: the code, level and wording of each objection. The checks decide only which ones apply.
- ``ancestor_licences``: the licences in a lineage. An allowlist judges those, so they give no objections.
- ``copy_age``: is the reader's copy of the log recent enough? Each reader asks that itself, because it has the clock.

Three words recur. A *work* is the attestation that is judged: a release, a pin, a model or a dataset. Its *author* is
the member or publisher who signed it. *Accepted* authors are the others whom the reader has chosen to rely on.

Two rules hold for every check:

- It reads no publisher that is neither the author, nor cited, nor accepted, because anybody can become a publisher
  (PB11). Otherwise anybody could object to any model.
- It asks for entries only when it needs them, because a query of ``Claims`` may be a search of a remote log.
"""
