"""The one rule for the same weights (specs/protocol/verdict.md, VD7 and VD8)."""

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.claims.index.file_listing import LocalFiles
from glasslog.claims.index.weights_identity import Weights, cite_variant, is_whole_model, name_variant
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment, File, Resource
from glasslog.predicates.model import Model
from verdict import oracle_weights
from verdict.record import Contents

UNET, HALF_UNET, VAE = "unet/model.safetensors", "unet/model.fp16.safetensors", "vae/model.safetensors"
SHARDS = {"model-00001-of-00002.safetensors": "first", "model-00002-of-00002.safetensors": "second"}


def digest(text):
    return sha256(text.encode()).digest()


def weigh(files, root=None, variants=(), absent=()):
    """Return the identity of some files. Short texts stand for their contents and for roots."""
    model = Model(
        name="model",
        format="safetensors",
        content_root=root and Commitment(digest={TENSORS: digest(root)}),
        files=tuple(File(name=name, bytes=len(text), digest={"sha256": digest(text)}) for name, text in files.items()),
        evidence=tuple(cite_variant(name, digest(text)) for name, text in variants),
    )
    return Weights.of(model, (), LocalFiles(absent))


@pytest.mark.parametrize(
    ("file", "variant", "is_whole"),
    [
        ("model-00001-of-00004.safetensors", "model.safetensors", True),
        ("Q8/Tiny-00002-of-00003.GGUF", "Q8/Tiny.GGUF", True),
        ("consolidated.01.pth", "consolidated.pth", True),
        ("onnx/model.onnx_data_2", "onnx/model.onnx", True),
        ("pytorch_model.fp16.bin", "pytorch_model.fp16.bin", True),
        ("mmproj-f16.gguf", "mmproj-f16.gguf", False),
        ("text_encoder/model.safetensors", "text_encoder/model.safetensors", False),
        ("tiny.imatrix.gguf", "tiny.imatrix.gguf", False),
        ("head.pt", "head.pt", False),
        ("model.json", "model.json", False),
    ],
)
def test_a_files_name_gives_its_variant(file, variant, is_whole):
    assert (name_variant(file), is_whole_model(variant)) == (variant, is_whole)


@pytest.mark.parametrize(
    ("withdrawn", "other", "is_reached"),
    [
        pytest.param({"a.gguf": "a", "b.gguf": "b"}, {"x.gguf": "b", "y.gguf": "c"}, True, id="one quantization"),
        pytest.param(SHARDS, {**SHARDS, "tiny.gguf": "a"}, True, id="all shards beside another model"),
        pytest.param(SHARDS, {**SHARDS, "model-00002-of-00002.safetensors": "tuned"}, False, id="one frozen shard"),
        pytest.param({UNET: "a", VAE: "shared"}, {UNET: "b", VAE: "shared"}, False, id="a shared component"),
        pytest.param({UNET: "a", VAE: "shared"}, {VAE: "shared"}, False, id="only the component"),
        pytest.param({VAE: "shared"}, {UNET: "b", VAE: "shared"}, True, id="a withdrawn component"),
        pytest.param({"body.pt": "a", "head.pt": "b"}, {"body.pt": "a"}, True, id="a selection"),
        pytest.param({"a.pt": "a", "optimizer.pt": "o"}, {"b.pt": "b", "optimizer.pt": "o"}, False, id="optimizer"),
        pytest.param({"a.pt": "a", "config.json": "c"}, {"config.json": "c"}, False, id="a configuration"),
        pytest.param({"trees.json": "a", "README.md": "r"}, {"trees.json": "a"}, True, id="an unknown format"),
        pytest.param({"README.md": "r"}, {"README.txt": "r"}, False, id="only descriptions"),
        pytest.param({}, {}, False, id="nothing"),
    ],
)
def test_files_decide_without_a_common_root(withdrawn, other, is_reached):
    assert weigh(withdrawn, "one root").reaches(weigh(other, "another root")) == is_reached


def test_a_recorded_root_recognises_a_variant_in_another_file_unless_the_download_lacks_it():
    withdrawn, files = weigh({"q4.gguf": "q4"}, "q4 root"), {"q8.gguf": "q8", "q4.gguf": "q4 with new metadata"}
    recorded = [("q4.gguf", "q4 root")]
    assert withdrawn.reaches(weigh(files, "q8 root", recorded))
    assert not withdrawn.reaches(weigh(files, "q8 root"))
    assert not withdrawn.reaches(weigh(files, "q8 root", recorded, absent=["q4.gguf"]))


def test_subjects_stand_for_the_files_only_without_a_list_or_a_manifest():
    subjects, listed = [Subject("model.joblib", {"sha256": digest("a")})], weigh({"model.joblib": "a"})
    manifest = Resource(digest={"sha256": digest("manifest")})
    assert Weights.of(Model(name="model", format="other"), subjects) == listed
    assert Weights.of(Model(name="model", format="other", manifest=manifest), subjects).keys == {digest("manifest")}


def test_only_the_largest_variants_give_keys():
    files = {f"{size}.gguf": "x" * size for size in range(1, 66)}
    assert weigh(files).keys == {digest("x" * size) for size in range(2, 66)}


@pytest.mark.parametrize(
    ("both", "small"),
    [
        (weigh({"q8.gguf": "q8", "q4.gguf": "q4"}, "8", [("q4.gguf", "4")]), weigh({"q4.gguf": "q4"}, "4")),
        (weigh({"model.tflite": "32", "model.int8.tflite": "8"}), weigh({"model.int8.tflite": "8"})),
    ],
    ids=["with roots", "without roots"],
)
def test_pinning_one_variant_again_does_not_accept_another_withdrawn_one(both, small):
    assert small.accepts(small, withdrawn=both)
    assert not small.accepts(both, withdrawn=small)
    assert small.accepts(both.as_base(), withdrawn=small)
    assert not both.accepts(small, withdrawn=both)
    assert both.accepts(small.as_base(), withdrawn=both)
    assert not small.accepts(both, withdrawn=both)
    assert not small.accepts(both.as_base(), withdrawn=both)


def test_an_override_accepts_a_partial_download_only_if_it_has_nothing_but_the_pinned_files():
    files = {"q8.gguf": "q8", "q4.gguf": "q4", "chat_template.jinja": "good"}
    pinned, withdrawn = weigh({"q4.gguf": "q4", "chat_template.jinja": "good"}), weigh(files)
    assert pinned.accepts(weigh(files, absent=["q8.gguf"]), withdrawn)
    assert not pinned.accepts(weigh(files, absent=["q4.gguf"]), withdrawn)
    assert not pinned.accepts(weigh(files | {"chat_template.jinja": "bad"}, absent=["q8.gguf"]), withdrawn)


def test_an_override_does_not_accept_its_files_under_exchanged_names():
    vetoed = weigh({"q4.gguf": "q4", "chat_template.jinja": "bad", "spare.jinja": "good"})
    assert not weigh({"q4.gguf": "q4", "chat_template.jinja": "good", "spare.jinja": "bad"}).accepts(vetoed, vetoed)


NAMES = (
    *(UNET, HALF_UNET, VAE, *SHARDS, "a.gguf", "B.GGUF", "mmproj.gguf", "head.pt", "model.onnx", "model.onnx.data"),
    *("consolidated.00.pth", "consolidated.01.pth", "rng_state_1.pth", "trees.json", "config.json", "README.md"),
    *("model.json", "x_scaler.pkl", "2_Dense/model.safetensors", "encoder_model.onnx"),
)
FILES = st.dictionaries(st.sampled_from(NAMES), st.sampled_from("abcde"), max_size=5)
ROOTS = st.sampled_from([None, None, "one root", "another root"])


@given(FILES, ROOTS, FILES, ROOTS)
def test_the_rule_is_that_of_the_specification(files, root, other_files, other_root):
    def ask_oracle(files, root):
        listed = tuple((name, digest(text)) for name, text in sorted(files.items()))
        return oracle_weights.weigh(Contents("", root and digest(root), listed))

    one, other = weigh(files, root), weigh(other_files, other_root)
    assert one.keys == ask_oracle(files, root).keys
    is_found_and_reached = bool(one.keys & other.keys) and one.reaches(other)
    assert is_found_and_reached == ask_oracle(files, root).reach(ask_oracle(other_files, other_root))


@given(FILES.filter(bool), ROOTS, ROOTS)
def test_the_same_files_are_found_and_reached_under_any_root(files, root, other_root):
    one, other = weigh(files, root), weigh(files, other_root)
    if one.views[0].variants or root == other_root:
        assert one.keys & other.keys
        assert one.reaches(other)
        assert other.accepts(one, withdrawn=one)
    else:  # many models have the same configuration
        assert not one.reaches(other)


@given(FILES, FILES)
def test_further_files_never_hide_withdrawn_weights(files, further):
    withdrawn = weigh({**files, "tiny.gguf": "withdrawn"})
    beside = weigh({**further, "renamed.gguf": "withdrawn"})
    assert withdrawn.keys & beside.keys
    assert withdrawn.reaches(beside)


@pytest.mark.parametrize(
    ("shared", "differing", "is_reached"),
    [
        (["cross-encoder-Q8_0.gguf"], "cross-encoder-Q4_0.gguf", True),
        (["encoder_model.onnx", "decoder_model.onnx"], "decoder_model_int8.onnx", True),
        (["model.json"], "scaler.pkl", True),
        (["booster.json"], "feature_scaler.pkl", True),
        (["classifier.joblib"], "scaler.pkl", True),
        (["model.txt"], "features.json", True),
        (["x4-upscaler.safetensors"], "vae.pt", True),
        (["scaler.pkl"], "model.json", False),
        (["tfidf_vectorizer.pkl"], "classifier.joblib", False),
        (["model_args.bin"], "model.safetensors", False),
        (["2_Dense/model.safetensors"], "model.safetensors", False),
        (["encoder_model.onnx"], "decoder_model.onnx", False),
    ],
)
def test_a_shared_file_is_the_same_weights_only_if_it_holds_the_model(shared, differing, is_reached):
    one, other = (weigh({name: name for name in shared} | {differing: content}) for content in ("one", "other"))
    assert (bool(one.keys & other.keys) and one.reaches(other)) is is_reached
