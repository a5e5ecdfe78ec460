"""Explain the terms that a report uses, for readers who are not engineers (G13)."""

from __future__ import annotations

import re
from collections.abc import Iterable

from glasslog.ledger.timestamps import BY_OPERATOR, DATE_WITHIN_SECONDS

# Each term has the pattern that finds its uses, and its meaning.
_TERMS = {
    "attestation": ("attest", "A signed statement by an author about a model, dataset or training run."),
    "author": (r"authors?\b", "A lab, institute or publisher that signs entries of the log."),
    "base model": ("base model", "A model from which another was made, for example by fine-tuning."),
    BY_OPERATOR: (BY_OPERATOR, "A date that only the log's single operator vouches for."),
    "checkpoint": ("checkpoint", "The log's size and hash at one moment, signed by validators."),
    "claimed by the leader": ("claimed by the leader", "A date that only one validator vouches for."),
    "commitment": ("commit", "A digest that fixes something now, without revealing it until later."),
    "compromise notice": ("compromise", "An entry which reports that outsiders have, or may have, a signing key."),
    "content root": ("content root", "The digest of a model's weights. It does not depend on the file format."),
    "digest": (
        r"digest|sha-?256|hash",
        "A short code computed from data, here with SHA-256. Any change to the data gives another code.",
    ),
    "distillation": ("distil", "Training a model on another model's outputs."),
    "evidence": (
        r"evidence\b",
        "A finding's higher grade: every rule of the test passed, and chance is not a plausible explanation.",
    ),
    "examiner": ("examiner", "Whoever made this report or, in a finding, whoever ran the test."),
    "finalized": ("finaliz", "Signed by enough validators that the log cannot change unnoticed."),
    "finding": (r"finding\b", "The logged result of a test for derivation; also a violation of a rule."),
    "fine-tuning": ("fine-?tun", "Training an existing model further."),
    "fork": (r"fork|split.view", "Two conflicting histories of one log, shown to different readers (a split view)."),
    "height": (r"heights?\b", "A batch of entries that the validators added in one decision. It has one date."),
    "institute": (r"institutes?\b(?![-.]\w)", "An organisation that runs a validator."),
    "lead": (r"a lead\b", "A finding's lower grade: a reason to investigate further, and not proof."),
    "Hub base": (r"hub base|cited as hf:", "A base model that is cited by its public repository and exact version."),
    "leader": (r"leader\b", "The validator that proposed a height and its date."),
    "lineage": ("lineage", "The datasets, training runs and models from which a model was made."),
    "log index": ("log index", "An entry's position in the log, by which anybody can look it up."),
    "n-gram": ("n-gram", "A short sequence of words."),
    "p-value": ("p-value|by chance", "The probability of a result at least this strong if there were no link."),
    "perplexity": ("perplexity", "A measure of how well a language model predicts a text. Lower is better."),
    "pin": (r"pin(s|ned)?\b", "A report of the files that somebody read at a public source. It claims no authorship."),
    "quantization": ("quantiz", "Storing a model's weights with less precision."),
    "quorum": ("quorum", "The number of validators, more than two thirds, that must agree."),
    "replay": (r"replay(?! bundle)", "Re-running segments of a recorded training run to compare the results."),
    "sealed entry": ("sealed", "An entry of which only a commitment is public. Its author can reveal it later."),
    "second party": ("second party", "Stated by another author than the model's. The log does not verify it either."),
    "segment": ("segment", "Consecutive training steps that are attested together."),
    "self-reported": ("self-reported", "Stated by the party concerned, and not checked by anybody else."),
    "sponsor": ("sponsor", "A member of the log that relays a publisher's attestations without vouching for them."),
    "suspect": ("suspect", "A model or dataset that is tested. The word accuses nobody."),
    "training run": ("training run", "One training of a model, recorded while it ran."),
    "transparency log": ("transparency log", "A public list to which entries can only be added, as anybody can check."),
    "trust policy": ("trust policy", "The examiner's list of the validators whose signatures it accepts."),
    "undetermined": ("undetermined", "Neither passed nor failed, because information is sealed or missing."),
    "validator": ("validator", "A computer that checks, orders and signs the log's entries."),
    "watermark": ("watermark", "A secret pattern in a model's outputs or weights, which a statistical test can find."),
    "weight fingerprint": ("weight fingerprint", "A short sketch of a model's weights that survives small changes."),
    "weights": (r"weights\b", "The numbers that a model learned in training, and of which its files consist."),
    "withdrawal": ("withdr[ae]w", "An author's notice that it retracts an attestation. Both stay in the log."),
    f"within {DATE_WITHIN_SECONDS} s": (r"within \d+ s", "A date that validators checked against their own clocks."),
}
# The meanings that differ if one operator or one jurisdiction controlled the log (L17).
_CONTROLLED_TERMS = {
    "finalized": ("finaliz", "Signed by enough validators. Whoever controls them could also sign another history."),
    "operator": (r"operator\b", "An organisation that runs a log alone, with its only validator."),
}


def list_terms(texts: Iterable[str], *, is_consortium: bool = True) -> list[tuple[str, str]]:
    """Return the terms that the texts use, and those that their meanings use in turn, each with its meaning."""
    terms = _TERMS if is_consortium else _TERMS | _CONTROLLED_TERMS
    used, unread = dict[str, str](), "\n".join(texts).lower()
    while unread:
        found = {
            term: meaning
            for term, (pattern, meaning) in terms.items()
            if term not in used and re.search(rf"\b(?:{pattern})", unread)
        }
        used |= found
        unread = "\n".join(found.values()).lower()
    return sorted(used.items())
