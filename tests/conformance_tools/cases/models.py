"""VF3: a model's proof file, its files and its tensors."""

import json

from conformance_tools.log_builder import (
    LAB,
    OTHER_LAB,
    SIGNED_AT,
    WRONG_HASH,
    Log,
    Member,
    cbor,
    digest,
    make_members,
    write_bundle,
)
from conformance_tools.registry import REFUSED, UNDETERMINED, VERIFIED, case
from conformance_tools.releases import (
    FILES,
    OTHER_CONFIGURATION,
    OTHER_TENSORS,
    TENSORS,
    Published,
    id_digest,
    list_files,
    make_model,
    make_release,
    make_withdrawal,
    pack_safetensors,
    publish,
    root_digest,
    write_manifest,
    write_safetensors,
)

HONEST = publish()
MANY_FILES = FILES | {"docs/r\N{LATIN SMALL LETTER SHARP S}.txt": b"notes"}
BIAS = {"b": ("I64", [], bytes(8))}
SHARDS = {"w": "model-00001-of-00002.safetensors", "b": "model-00002-of-00002.safetensors"}
WEIGHTS = "model.safetensors"
CHECKPOINT_TIME = SIGNED_AT + 100  # the second of four


def with_listing(edit):
    """Return a release in which the listing of `config.json` is changed."""
    configuration, weights = list_files()
    return publish(files=[configuration | edit(configuration["digest"]), weights]).offline()


def with_manifest(files=None, *, manifest=None, attachments=None):
    manifest = manifest or write_manifest(MANY_FILES)
    published = publish(MANY_FILES, files=None, manifest={"digest": {"sha256": digest(manifest)}})
    return published.offline(files, attachments=[manifest] if attachments is None else attachments)


def with_weights(data, tensors=TENSORS):
    return publish(FILES | {WEIGHTS: data}, tensors).offline()


def with_shards(weight_map, tensors):
    files = {SHARDS["w"]: write_safetensors(TENSORS), SHARDS["b"]: write_safetensors(BIAS)}
    files["model.safetensors.index.json"] = json.dumps({"weight_map": weight_map}).encode()
    return publish(files, tensors).offline()


def with_configuration(**fields):
    return publish(FILES | {"config.json": json.dumps(fields).encode()}).offline()


def with_entries(model, release, model_author=LAB):
    log = Log()
    return Published(log, FILES, model, release, [log.attest(model, author=model_author), log.attest(release)])


@case("VF3.1", VERIFIED)
def honest():
    """The folder is as it was released."""
    return HONEST.offline()


@case("VF3.1", VERIFIED)
def unauthenticated_parts():
    """The bundles are in reverse order, and the tensor list and an attachment are meaningless."""
    return HONEST.offline(bundles=HONEST.list_bundles()[::-1], tensors=b"any", attachments=[b"any"])


@case("VF3.1", UNDETERMINED)
def no_proof_file():
    """The folder has no proof file."""
    return HONEST.offline({"glasslog.proof": None})


@case("VF3.1", UNDETERMINED)
def newer_version():
    """The proof file has version 99."""
    return HONEST.offline(label="glasslog/model-proof/v99")


@case("VF3.1", REFUSED)
def trailing_byte():
    """A byte follows the proof."""
    return HONEST.offline({"glasslog.proof": HONEST.proof() + b"\0"})


@case("VF3.1", REFUSED)
def repeated_bundle():
    """Each bundle appears twice."""
    return HONEST.offline(bundles=HONEST.list_bundles() * 2)


@case("VF3.1", REFUSED)
def bundle_with_checkpoint():
    """The bundles repeat the file's checkpoint."""
    return HONEST.offline(bundles=[write_bundle(HONEST.log.prove(index)) for index in HONEST.proved])


@case("VF3.1", REFUSED)
def malformed_supplement():
    """The supplement's cosignatures are not a byte string."""
    return HONEST.offline(attachments=[cbor(["glasslog/proof-supplement/v1", [], None])])


@case("VF3.3", REFUSED)
def invalid_spare_bundle():
    """A bundle that the release does not need has an invalid header signature."""
    published = publish()
    published.proved.append(published.log.attest(key=Member(OTHER_LAB).key("author")))
    return published.offline()


@case("VF3.3", UNDETERMINED)
def bundle_of_newer_version():
    """The bundles have version 99."""
    return HONEST.offline(
        bundles=[
            write_bundle(HONEST.log.prove(index), label="glasslog/bundle/v99", checkpoint=b"")
            for index in HONEST.proved
        ]
    )


@case("VF3.3", UNDETERMINED)
def bundle_of_newer_rules():
    """A bundle's header in epoch 2 names the algorithm -48."""
    published = publish()
    published.log.reconfigure()
    published.proved.append(published.log.attest(algorithm=-48))
    return published.offline()


@case("VF3.3", UNDETERMINED)
def two_cosigners():
    """Two of four validators signed the checkpoint."""
    return HONEST.offline(checkpoint=HONEST.log.checkpoint(make_members(2)))


@case("VF3.4", REFUSED)
def other_author():
    """The release is not by the expected author."""
    return HONEST.offline(publisher=OTHER_LAB)


@case("VF3.4", REFUSED)
def other_release():
    """No bundle has the release that the proof file names."""
    return HONEST.offline(release=WRONG_HASH)


@case("VF3.4", REFUSED)
def other_model_attestation():
    """The release cites another model attestation than the one in the proof file."""
    return with_entries(make_model(name="other"), HONEST.release).offline()


@case("VF3.4", REFUSED)
def model_attestation_by_other_author():
    """Another member logged the model attestation that the release cites."""
    return with_entries(HONEST.model, HONEST.release, OTHER_LAB).offline()


@case("VF3.4", REFUSED)
def release_against_its_schema():
    """The release has an unknown value of `access`."""
    return with_entries(HONEST.model, make_release(HONEST.model, access="everybody")).offline()


@case("VF3.4", VERIFIED)
def release_of_rules_two():
    """In epoch 2, the release has an unnamed subject and a further statement field."""
    log = Log()
    log.reconfigure()
    release = HONEST.release | {"subject": [{"digest": root_digest(TENSORS)}], "comment": "kept"}
    return Published(log, FILES, HONEST.model, release, [log.attest(HONEST.model), log.attest(release)]).offline()


@case("VF3.4", VERIFIED)
def unknown_predicate_field():
    """The model attestation has a field that its schema does not declare."""
    return publish(addedLater=[1]).offline()


@case("VF3.5", UNDETERMINED)
def no_file_list():
    """The model attestation lists no files."""
    return publish(files=None).offline()


@case("VF3.5", UNDETERMINED)
def newer_reading():
    """The model attestation has reading version 99."""
    return publish(reading=99).offline()


@case("VF3.5", VERIFIED)
def manifest():
    """The files are listed in an attached manifest."""
    return with_manifest()


@case("VF3.5", VERIFIED)
def manifest_absent():
    """The manifest is not attached, but the folder gives its digest."""
    return with_manifest(attachments=[])


@case("VF3.5", VERIFIED)
def manifest_unsorted():
    """The attested manifest is in reverse order, and its last line is not terminated."""
    return with_manifest(manifest=b"\n".join(write_manifest(MANY_FILES).splitlines()[::-1]))


@case("VF3.5", REFUSED)
def manifest_replaced():
    """A file was changed, and the attached manifest with it."""
    return with_manifest(OTHER_CONFIGURATION, attachments=[write_manifest(MANY_FILES | OTHER_CONFIGURATION)])


@case("VF3.5", UNDETERMINED)
def manifest_malformed():
    """The attested manifest has a line that is not JSON."""
    return with_manifest(manifest=write_manifest(MANY_FILES) + b"end\n")


@case("VF3.6", REFUSED)
def file_changed():
    """The configuration has other contents of the same size."""
    return HONEST.offline(OTHER_CONFIGURATION)


@case("VF3.6", REFUSED)
def file_missing():
    """The configuration is missing."""
    return HONEST.offline({"config.json": None})


@case("VF3.6", REFUSED)
def file_added():
    """A file with an ignored name was added in a subfolder, where that name is not ignored."""
    return HONEST.offline({"docs/.gitignore": b"*"})


@case("VF3.6", REFUSED)
def code_added_to_cache():
    """Code was added beside the download metadata."""
    return HONEST.offline({".cache/huggingface/modules/model.py": b"print()"})


@case("VF3.6", VERIFIED)
def metadata_differs():
    """Version-control and download metadata was added, and a listed `.gitattributes` is missing."""
    added = dict.fromkeys([".git/HEAD", ".gitignore", ".cache/huggingface/download/config.json.metadata"], b"any")
    return publish(FILES | {".gitattributes": b"* -text"}).offline(added | {".gitattributes": None})


@case("VF3.6", REFUSED)
def wrong_size():
    """A file has the listed digests, but not the listed size."""
    return with_listing(lambda _: {"bytes": 99})


@case("VF3.6", REFUSED)
def false_blake3():
    """A file has the listed SHA-256, but not the binding BLAKE3."""
    return with_listing(lambda honest: {"digest": honest | {"blake3": WRONG_HASH}})


@case("VF3.6", VERIFIED)
def false_sha256():
    """A file has the binding BLAKE3, but not the listed SHA-256."""
    return with_listing(lambda honest: {"digest": honest | {"sha256": WRONG_HASH}})


@case("VF3.6", VERIFIED)
def sha256_is_binding():
    """One file is listed without BLAKE3."""
    return with_listing(lambda honest: {"digest": {"sha256": honest["sha256"]}})


@case("VF3.6", REFUSED)
def false_binding_sha256():
    """One file is listed without BLAKE3, so another file's false SHA-256 is binding."""
    configuration, weights = list_files()
    del weights["digest"]["blake3"]
    configuration["digest"]["sha256"] = WRONG_HASH
    return publish(files=[configuration, weights]).offline()


@case("VF3.6", REFUSED)
def no_binding_digest():
    """A file is listed with neither BLAKE3 nor SHA-256."""
    return with_listing(lambda _: {"digest": {"other": WRONG_HASH}})


@case("VF3.7", REFUSED)
def false_content_root():
    """The files are as listed, but the attestation has the content root of other tensors."""
    return publish(tensors=OTHER_TENSORS).offline()


@case("VF3.7", UNDETERMINED)
def content_root_as_text():
    """The content root is that of other tensors, and is written as text in upper case."""
    text = {name: root.hex().upper() for name, root in root_digest(OTHER_TENSORS).items()}
    return publish(contentRoot={"digest": text}).offline()


@case("VF3.7", VERIFIED)
def no_content_root():
    """The model is in a format without readable tensors, and has no content root."""
    return publish({"model.joblib": b"coefficients"}, None).offline()


@case("VF3.7", REFUSED)
def no_tensors():
    """The weights file has no tensors, and the attestation has the root of an empty tree."""
    return with_weights(write_safetensors({}), {})


@case("VF3.7", VERIFIED)
def unusual_tensors():
    """Tensors have packed types, no elements, names of training state, and names that UTF-16 sorts differently."""
    tensors = {
        "\U0001f600": ("F4", [2, 2], b"ab"),
        "\uff21": ("F6_E2M3", [4], b"cde"),
        "optimizer.step": ("I64", [], bytes(8)),
        "ema.w": ("BF16", [1], b"fg"),
        "Z": ("F8_E4M3", [3, 0], b""),
        "mask": ("BOOL", [1], b"\1"),
    }
    return with_weights(write_safetensors(tensors, __metadata__={"format": "pt"}), tensors)


@case("VF3.7", VERIFIED)
def adapter():
    """The weights are those of an adapter."""
    return publish({"adapter_model.safetensors": FILES[WEIGHTS], "adapter_config.json": b"{}"}).offline()


@case("VF3.7", VERIFIED)
def shards():
    """The tensors are in two shards."""
    return with_shards(SHARDS, TENSORS | BIAS)


@case("VF3.7", UNDETERMINED)
def shards_against_their_index():
    """The index assigns each tensor to the other shard."""
    return with_shards({"w": SHARDS["b"], "b": SHARDS["w"]}, TENSORS | BIAS)


@case("VF3.7", UNDETERMINED)
def bytes_after_the_tensors():
    """The released weights have data that belongs to no tensor."""
    return with_weights(FILES[WEIGHTS] + b"hidden")


@case("VF3.7", UNDETERMINED)
def repeated_tensor_name():
    """The released weights describe one tensor twice, with different types."""
    described = ", ".join(
        f'"w": {{"dtype": "{each}", "shape": [2], "data_offsets": [0, 8]}}' for each in ("I32", "F32")
    )
    return with_weights(pack_safetensors(f"{{{described}}}", TENSORS["w"][2]))


@case("VF3.7", UNDETERMINED)
def shape_against_size():
    """A released tensor has fewer bytes than its shape needs."""
    tensors = {"w": ("F32", [3], bytes(8))}
    return with_weights(write_safetensors(tensors), tensors)


@case("VF3.7", REFUSED, "layouts")
def false_root_in_other_layout():
    """Weights under a name of their own do not have the attested content root."""
    return publish({"tiny.safetensors": FILES[WEIGHTS]}, OTHER_TENSORS).offline()


@case("VF3.8", VERIFIED)
def configuration_names_its_origin():
    """The configuration says from which cache the model was once loaded."""
    return with_configuration(_name_or_path=".cache/huggingface/hub/tiny")


@case("VF3.8", REFUSED, "layouts")
def configuration_names_ignored_file():
    """The configuration points at a file that is never verified."""
    return with_configuration(tokenizer={"vocab_file": ".git/vocab.txt"})


@case("VF3.8", REFUSED, "layouts")
def configuration_names_other_weights():
    """The configuration points at weights outside the folder."""
    return with_configuration(transformers_weights="../other.safetensors")


@case("VF3.8", REFUSED, "layouts")
def configuration_in_lenient_json():
    """The configuration points at an ignored file, and has a NaN, which is not JSON but which loaders accept."""
    return with_configuration(vocab_file=".git/vocab.txt", loss=float("nan"))


@case("VF3.9", REFUSED, "withdrawal")
def withdrawal_in_proof():
    """The proof file has the release's withdrawal."""
    published = publish()
    published.proved.append(published.log.attest(make_withdrawal(id_digest(published.release))))
    return published.offline()


@case("VF3.9", REFUSED, "withdrawal")
def version_conflict_in_proof():
    """The proof file has an earlier release of this version with other files."""
    earlier = publish(OTHER_CONFIGURATION)
    published = publish(log=earlier.log)
    published.proved += earlier.proved
    return published.offline()


@case("VF3.9", VERIFIED)
def withdrawal_only_in_log():
    """The release was withdrawn, which its proof file does not show."""
    published = publish()
    published.log.attest(make_withdrawal(id_digest(published.release)))
    return published.offline()


@case("VF3.10", VERIFIED)
def exactly_the_maximum_age():
    """The second earliest of four cosignatures has exactly the maximum age."""
    return HONEST.offline(max_age=3_600, time=CHECKPOINT_TIME + 3_600)


@case("VF3.10", UNDETERMINED)
def too_old():
    """The second earliest of four cosignatures is one second too old."""
    return HONEST.offline(max_age=3_600, time=CHECKPOINT_TIME + 3_601)


@case("VF3.10", UNDETERMINED)
def from_the_future():
    """The checkpoint's time is 301 seconds ahead of the clock."""
    return HONEST.offline(max_age=3_600, time=CHECKPOINT_TIME - 301)
