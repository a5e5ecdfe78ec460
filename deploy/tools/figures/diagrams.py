"""Draw the diagrams: the architecture, an attestation's path, and the watermark's timeline."""

from __future__ import annotations

from itertools import combinations

from figures.svg import BLUE, GREEN, ORANGE, PANEL, SOFT, WHITE, arrow, box, document, line, tag, text


def draw_architecture() -> str:
    """Draw who runs what, and how an attestation flows from a lab to a verifier."""
    lab, network, public = 136, 440, 744
    parts = []
    for x, name, colour in ((lab, "A lab", ORANGE), (network, "The network", BLUE), (public, "Anyone", GREEN)):
        parts += [
            tag("rect", x=x - 122, y=14, width=244, height=392, rx=8, fill=PANEL),
            text(x, 41, name, size=17, fill=colour, bold=True),
        ]
    validators = [(network + dx, 318 + dy) for dx in (-54, 54) for dy in (-32, 32)]
    parts += [
        box((lab, 92), 220, 68, SOFT, "Weights, data, training", "stay with the lab"),
        arrow((lab, 126), (lab, 190)),
        text(lab + 10, 162, "hashes", fill=SOFT, anchor="start"),
        box((lab, 224), 220, 68, ORANGE, "CLI, Python, recorder", "write in-toto attestations"),
        arrow((lab, 258), (lab, 322)),
        text(lab + 10, 294, "HTTP", fill=SOFT, anchor="start"),
        box((lab, 356), 220, 68, ORANGE, "The lab's node", "signs attestations in blocks"),
        arrow((lab + 110, 356), (network - 110, 356)),
        text(288, 346, "blocks", fill=SOFT),
        box((network, 290), 220, 200, BLUE),
        text(network, 216, "4 to 64 validators", size=14, bold=True),
        text(network, 234, "independent institutes in", fill=SOFT),
        text(network, 252, "BFT consensus (Simplex)", fill=SOFT),
        *(line(one, other, BLUE) for one, other in combinations(validators, 2)),
        *(tag("circle", cx=x, cy=y, r=19, fill=BLUE) for x, y in validators),
        *(text(x, y + 5, f"V{number}", fill=WHITE, bold=True) for number, (x, y) in enumerate(validators, 1)),
        arrow((network, 190), (network, 126)),
        text(network + 10, 162, "order, cosign", fill=SOFT, anchor="start"),
        box((network, 92), 220, 68, BLUE, "Append-only Merkle log", "with cosigned checkpoints,", "on every node"),
        arrow((network + 110, 92), (public - 110, 92)),
        text(592, 82, "tiles", fill=SOFT),
        box((public, 92), 220, 68, SOFT, "Static mirror or node", "need not be trusted"),
        arrow((public, 126), (public, 190)),
        text(public + 10, 162, "proofs", fill=SOFT, anchor="start"),
        box((public, 224), 220, 68, GREEN, "Verifier or auditor", "CLI, Python, JavaScript", "or browser"),
        arrow((public, 322), (public, 258)),
        text(public + 10, 294, "trust root", fill=SOFT, anchor="start"),
        box((public, 356), 220, 68, GREEN, "Trust policy", "the validators' public keys"),
    ]
    title = (
        "Architecture of glasslog: a lab's node signs attestations, validators order them into a Merkle log by BFT "
        "consensus, and anyone verifies proofs from an untrusted mirror against a trust policy"
    )
    return document(title, 880, 420, parts)


def draw_attestation_path() -> str:
    """Draw the sequence from hashing a model to verifying it."""
    publisher, node, validators, verifier = 124, 340, 556, 762
    actors = {
        publisher: ("Publisher", ORANGE),
        node: ("The lab's node", ORANGE),
        validators: ("Validators", BLUE),
        verifier: ("Verifier", GREEN),
    }
    steps = [  # source, target, label
        (publisher, publisher, "Attest: hash files, check the result"),
        (publisher, node, "attestation"),
        (node, publisher, "acknowledged, once on disk"),
        (node, validators, "signed block"),
        (validators, validators, "Order: propose, notarize, finalize"),
        (validators, validators, "Append: store, cosign the checkpoint"),
        (validators, node, "cosignatures"),
        (node, node, "Publish: once a quorum has cosigned"),
        (node, publisher, "proof bundle"),
        (publisher, verifier, "model and proof, by any route"),
        (verifier, verifier, "Verify offline: against the trust policy"),
    ]
    y, parts = 66, []
    for source, target, label in steps:
        if source == target:
            parts.append(box((source, y + 25), 208, 48, actors[source][1], *label.split(": ")))
            y += 58
        else:
            middle = (node + validators if target == verifier else source + target) / 2  # between two lifelines
            parts += [arrow((source, y + 22), (target, y + 22)), text(middle, y + 14, label)]
            y += 34
    lifelines = [line((x, 48), (x, y), colour, stroke_dasharray="3 4") for x, (_, colour) in actors.items()]
    names = [text(x, 38, name, size=17, fill=colour, bold=True) for x, (name, colour) in actors.items()]
    title = (
        "The path of an attestation: it is submitted to the lab's node, signed in a block, ordered and cosigned by the "
        "validators, published, and verified offline from a proof bundle"
    )
    return document(title, 880, y + 14, [*lifelines, *names, *parts])


def draw_watermark_timeline() -> str:
    """Draw the order of a watermark test's steps, and which of them the log records."""
    outside, axis, logged = 210, 440, 670
    steps = [
        (logged, ORANGE, "The owner commits", "to a test plan and a hidden secret"),
        (logged, BLUE, "An institute logs a beacon value", "so that the owner cannot choose the key"),
        (outside, ORANGE, "The owner serves watermarked outputs", "key = HMAC of secret, log root and beacon value"),
        (outside, SOFT, "A suspect model appears", "perhaps distilled from those outputs"),
        (logged, GREEN, "An examiner measures the suspect", "without the key, and logs the score table's digest"),
        (outside, ORANGE, "The owner reveals the secret", "to the examiner, and changes its serving key"),
        (logged, GREEN, "The examiner tests and logs a finding", "z-score and p-value bound, counting all attempts"),
    ]
    end = 56 + 58 * len(steps)
    parts = [
        tag("rect", x=logged - 196, y=14, width=392, height=end - 4, rx=8, fill=PANEL),
        text(outside, 41, "Outside the log", size=17, bold=True),
        text(logged, 41, "In the log, in provable order", size=17, bold=True),
        text(axis, 41, "time", fill=SOFT),
        arrow((axis, 50), (axis, end + 10)),
    ]
    for number, (x, colour, *words) in enumerate(steps, 1):
        y = 28 + 58 * number
        parts += [
            line((axis, y), (x, y), colour),
            box((x, y), 368, 52, colour, *words),
            tag("circle", cx=axis, cy=y, r=13, fill=colour),
            text(axis, y + 5, str(number), fill=WHITE, bold=True),
        ]
    title = (
        "Timeline of a watermark test: the plan and secret are committed before the key and the suspect exist, and the "
        "suspect's measurement is logged before the secret is revealed"
    )
    return document(title, 880, end + 24, parts)
