/**
 * Decide whether two attestations are about the same weights, whatever their kind and form (verdict.md, VD7), as
 * `weights_identity.py` does. Digests are hexadecimal here, so that sets can hold them.
 */

import { fromHex, sha256, toHex, utf8 } from "../verifier/bytes.ts";
import { type Claim, digestOf, type HasDigests, TENSORS } from "./claim.ts";
import { covers, FILE_ALGORITHMS, isListed, type Listing, readListing } from "./file-listing.ts";
import { isDescription } from "./files-digest.ts";

/** An attestation that lists a model's files. */
export type Contents = Claim<"model:v1" | "pin:v1">;

/** A model's files by their digests under one algorithm. */
interface FileView {
  /** The weights files by variant, the largest variant first. */
  variants: ReadonlyMap<string, readonly string[]>;
  files: ReadonlySet<string>;
}

/** The identity of the weights in a model attestation or a pin. */
export interface Weights {
  /** The digests that identify them by themselves: content roots, and the digest of the list of files. */
  roots: ReadonlySet<string>;
  /** Their files under each algorithm. */
  views: readonly FileView[];
  /** The files that come with them, of which an override must cover one listing; none if they are unknown. */
  listings: readonly Listing[];
}

const VARIANT_DOMAIN = "glasslog/variant/v1\0";
/** The most variants by which attestations are paired. Each costs a search. */
const KEYS_MAX = 64;

const EXTENSIONS = [
  "safetensors|gguf|ggml|llamafile|bin|pt|pth|ckpt|onnx|ort|h5|hdf5|keras|msgpack|ot|npy|npz|pb|tflite",
  "engine|plan|mlmodel|caffemodel|pdparams|pdiparams|params|nemo|mar|pkl|pickle|joblib|dill|sav|skops|ubj|cbm",
];
const WEIGHTS_FILE = new RegExp(`\\.(${EXTENSIONS.join("|")})$`, "i");
/** Training state, settings and fitted preprocessors, which are saved in the same formats as weights. */
const AUXILIARY =
  /((^|\/)(optimizer|scheduler|rng_state(_\d+)?)|(^|[/._-])(args|scaler|vectorizer|preprocessor)|imatrix)\.\w+$/i;
/** The models of XGBoost and LightGBM. */
const TEXT_MODEL = /(^|\/)model\.(json|txt)$/i;
const SHARD_NUMBER = /-\d+-of-\d+|(?<=consolidated)\.\d\d|(?<=\.onnx)[._]data(_\d+)?$/gi;
const STANDARD_NAME = /\.(gguf|llamafile)$|(^|\/)(([a-z_]+_)?model|consolidated)([._-][^/]*)?\.\w+$/i;
/** Unrelated models share such components byte for byte, as many diffusion pipelines share one text encoder. */
const COMPONENT = /mmproj|encoder|vocoder|vae|tokenizer|safety_checker|\d_dense\//i;

const IDENTIFIED = new WeakMap<Contents, Weights>();

/** Return the digest by which a search finds a variant. The root itself would also find every fine-tune of it. */
export function digestVariant(root: Uint8Array): Uint8Array {
  return sha256(utf8(VARIANT_DOMAIN), root);
}

/** Return whether an attestation records a content root as that of one of its variants. */
export function hasVariant(work: Contents, root: Uint8Array): boolean {
  return listHex(listVariants(work), TENSORS).includes(toHex(root));
}

function listVariants({ predicate: { evidence } }: Contents): HasDigests[] {
  return evidence.filter(
    ({ annotations = {} }) => annotations.role === "variant" && Object.keys(annotations).length === 1,
  );
}

/** Return the identity of weights of which only a content root is known. */
export function identifyRoot(root: Uint8Array): Weights {
  return { roots: new Set([toHex(root)]), views: [], listings: [] };
}

/** Return the weights of a fine-tune's base. Its other files are known only from the pins of a cited commit. */
export function identifyBase(work: Contents, cited: readonly Contents[] = []): Weights {
  return { ...identifyWeights(work), listings: cited.flatMap((pin) => identifyWeights(pin).listings) };
}

/** Return the identity of an attestation's weights. */
export function identifyWeights(work: Contents): Weights {
  const weights = IDENTIFIED.get(work) ?? readWeights(work);
  IDENTIFIED.set(work, weights);
  return weights;
}

function readWeights(work: Contents): Weights {
  const { contentRoot, manifest, files } = work.predicate;
  const roots = new Set([
    ...listHex([contentRoot, ...work.subjects, ...listVariants(work)], TENSORS),
    ...(contentRoot ? [] : listHex([manifest], "sha256")),
  ]);

  // An attestation that was written by hand may have its files only as subjects.
  const bySize = [...new Map(files.map((file) => [file.name, file])).values()].sort(
    (file, other) =>
      Number(other.bytes) - Number(file.bytes) || (file.name < other.name ? -1 : Number(file.name > other.name)),
  );
  const listed = files.length || manifest ? bySize : work.subjects;
  const byAlgorithm = FILE_ALGORITHMS.map(
    (algorithm) =>
      new Map(listed.flatMap((file) => listHex([file], algorithm).map((hex) => [file.name, hex] as const))),
  ).filter(({ size }) => size);
  // The names decide for all algorithms, or a lone BLAKE3 digest would turn a shared tokenizer into the weights.
  const names = new Set(byAlgorithm.flatMap((digests) => [...digests.keys()]));
  // Some formats have suffixes that we do not know. The first test that any file passes selects the weights files.
  const tests = [
    (name: string) => isWeights(nameVariant(name)),
    (name: string) => TEXT_MODEL.test(name),
    (name: string) => !isDescription(name) && !AUXILIARY.test(name),
    (name: string) => !isDescription(name),
  ];
  const isSelected = tests.find((test) => [...names].some(test));
  const views = byAlgorithm.map((digests): FileView => {
    if (!isSelected && !contentRoot && digests.size === names.size) {
      roots.add(toHex(sha256(fromHex([...digests.values()].sort().join("")))));
    }
    const variants = new Map<string, string[]>();
    for (const [name, hex] of [...digests].filter(([name]) => isSelected?.(name))) {
      const variant = nameVariant(name);
      variants.set(variant, [...(variants.get(variant) ?? []), hex]);
    }
    return { variants, files: new Set(digests.values()) };
  });
  return { roots, views, listings: [readListing(work.predicate)].filter(isListed) };
}

/** Return one file of each variant. Attestations are compared only if they share one of these, or a root. */
export function listKeyFiles({ views }: Weights): string[] {
  const variants = views.flatMap((view) => [...view.variants.values()].slice(0, KEYS_MAX));
  return variants.flatMap((files) => files.toSorted().slice(0, 1));
}

/** Return the roots and key files, without those of the components that unrelated models share. */
export function listMainKeys(weights: Weights): string[] {
  const main = new Set(weights.views.flatMap(listMain).flatMap(([, files]) => files));
  return [...weights.roots, ...listKeyFiles(weights).filter((file) => main.has(file))];
}

/** A component is part of something else. In a repository of only a cross-encoder or a VAE, that is the model. */
function listMain({ variants }: FileView) {
  const named = [...variants].filter(([name]) => !COMPONENT.test(name));
  return named.length ? named : [...variants];
}

function listWeightsFiles({ variants }: FileView): string[] {
  return [...variants.values()].flat();
}

export function shareKey(one: Weights, other: Weights): boolean {
  const keys = new Set([...one.roots, ...listKeyFiles(one)]);
  return [...other.roots, ...listKeyFiles(other)].some((key) => keys.has(key));
}

/** Return whether withdrawing some weights withdraws the other ones too. A match of any digest is enough. */
export function reaches(withdrawn: Weights, other: Weights): boolean {
  if ([...withdrawn.roots].some((root) => other.roots.has(root))) return true;
  return withdrawn.views.some((ours) => other.views.some((theirs) => reachesFiles(ours, theirs)));
}

function reachesFiles(withdrawn: FileView, other: FileView): boolean {
  const main = listMain(withdrawn);
  const essential = main.flatMap(([, files]) => files);
  const wholeModels = [essential, ...main.flatMap(([name, files]) => (isStandard(name) ? [files] : []))];
  if (wholeModels.some((files) => files.length && files.every((file) => other.files.has(file)))) return true;
  // The other weights may be a selection from these, such as one precision. A mere component does not count.
  const [own, others] = [listWeightsFiles(withdrawn), listWeightsFiles(other)];
  return others.every((file) => own.includes(file)) && others.some((file) => essential.includes(file));
}

/** Return whether pinning some weights again also accepts the other ones, despite a withdrawal (VD8). */
export function accepts(pinned: Weights, other: Weights, withdrawn: Weights | null): boolean {
  if ((!reaches(pinned, other) && !reaches(other, pinned)) || !coversFiles(pinned, other)) return false;
  // Accepting one variant must not admit another withdrawn one that is beside it.
  const has = ({ views }: Weights, file: string) => views.some(({ files }) => files.has(file));
  const sharedRoots = [...(withdrawn?.roots ?? [])].filter((root) => other.roots.has(root));
  if (!sharedRoots.length) {
    return (withdrawn?.views ?? []).flatMap(listWeightsFiles).every((file) => !has(other, file) || has(pinned, file));
  }
  const isPinned = (files: string[]) => files.length > 0 && files.every((file) => has(pinned, file));
  return sharedRoots.every((root) => pinned.roots.has(root)) || other.views.map(listWeightsFiles).some(isPinned);
}

/** Return whether the files beside the other weights are the approved ones. The reason may be a chat template or code. */
export function coversFiles({ listings: [approved] }: Weights, other: Weights): boolean {
  const isCovered = (listing: Listing) => !!approved && covers(approved, listing);
  return !other.listings.length || other.listings.some(isCovered);
}

/** Return the name that a file shares with the other shards, or the external data, of one copy of some weights. */
function nameVariant(file: string): string {
  return file.replace(SHARD_NUMBER, "");
}

function isWeights(variant: string): boolean {
  return WEIGHTS_FILE.test(variant) && !AUXILIARY.test(variant);
}

function isStandard(variant: string): boolean {
  return isWeights(variant) && STANDARD_NAME.test(variant);
}

function listHex(items: readonly HasDigests[], algorithm: string): string[] {
  return items.flatMap((item) => digestOf(item, algorithm) ?? []).map(toHex);
}
