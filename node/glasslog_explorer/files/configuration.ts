/**
 * Find what a model's configuration may make a loader read besides the model's own files.
 *
 * `glasslog verify` follows such references (`loader_pointers.py`, `loader_references.py`), and a page cannot. So these
 * rules are simpler and wider than the command's: a match only means that the page gives no verdict.
 */

import { type Sentence, say } from "../sentences.ts";
import { attempt, FileError, readBytes } from "./file-reader.ts";
import type { NamedFile } from "./types.ts";

const BYTES_MAX = 64 << 20;
const DEPTH_MAX = 100;
const CONFIGURATION = /(?:config[^/]*|(?:^|\/)modules|model_index|\.index(?:\.[^/]*)?)\.json$/is;
const PIPELINE = /model_index\.json$/i;
/** Python reads these three numbers in JSON too. The first alternative skips strings. */
const NOT_FINITE = /("[^"\\]*(?:\\.[^"\\]*)*")|-?Infinity|NaN/gs;

/** These say where a model was once loaded from. No loader opens that. */
const ORIGIN_KEY = /^_?name_or_path$/;
/** A loader follows any value of these. */
const FOLLOWED_KEY =
  /^(?:\w+_name_or_path|transformers_weights|configuration_files|repo|repo_path|class_info_file|shadow_model|adapters|(?:checkpoint|index|passages|prompt_tuning_init_state_dict)_path)$/;
/** These name a built-in part, unless the value is an address. */
const REGISTRY_KEY = /^(?:_?attn_implementation(?:_internal)?|architecture|backbone)$/;
/** These name code or files, which a loader looks for in the model's folder unless the value leads out of it. */
const MEMBER_KEY = /^(?:auto_map|custom_pipelines|types?|tokenizer_class|fast_tokenizer_files|weight_map|path)$/;
const PATH_KEY = /^(?:.*_)?(?:files?|path|dir|subfolder)$|^weight_map$/s;
const OUTWARD = /^(?:[/\\~]|[a-z]:|\w+:\/\/)|\.\.|--/i;
/** What is never part of a release, also under the short names of Windows. */
const IGNORED = /^(?:\.(?:git|hg|svn|cache|huggingface|glasslog)|glasslog\.proof|model\.sig|[\w-]{1,6}~\d)/i;

/** A string in a configuration, with the keys that lead to it. */
interface Field {
  keys: string[];
  value: string;
}

/** Return a sentence for each file that has such a reference, or that cannot be searched for one. Runs in a worker. */
export async function findReferences(files: readonly NamedFile[]): Promise<Sentence[]> {
  const hasPipeline = files.some(({ name }) => PIPELINE.test(name));
  const found: Sentence[] = [];
  for (const { name, file } of files) {
    const isCard = hasPipeline && /readme\.md$/i.test(name);
    if (!isCard && !CONFIGURATION.test(name)) continue;
    const text = await readText(file);
    const fields = text === null ? null : listFields(text, isCard);
    const reference = fields?.find((field) => isReference(name, field));
    if (!fields) found.push(say("site.check.doubt.configuration", { name }));
    if (reference) found.push(say("site.check.doubt.reference", { name, value: reference.value.slice(0, 200) }));
  }
  return found;
}

/** Return null if the file is unreadable, too large, or in UTF-16 or UTF-32, which Python reads too. */
async function readText(file: File): Promise<string | null> {
  if (file.size > BYTES_MAX) return null;
  const data = await attempt(() => readBytes(file, 0, file.size));
  if (data instanceof FileError || data.subarray(0, 4).includes(0)) return null;
  return new TextDecoder().decode(data);
}

/** Return null if the file may have fields that are not read here. */
function listFields(text: string, isCard: boolean): Field[] | null {
  // diffusers loads the pipelines that a card's front matter lists under `prior`. YAML can escape a key.
  if (isCard) return /prior|\\/.test(/^\s*---[\r\n](.*?)[\r\n]---[ \t]*(?:\r?\n|$)/s.exec(text)?.[1] ?? "") ? null : [];
  try {
    const document = JSON.parse(text.replace(NOT_FINITE, (_, string) => string ?? "0"));
    return [...walk(document, [], 0)];
  } catch (error) {
    return error instanceof SyntaxError ? [] : null; // a loader cannot parse it either
  }
}

function* walk(value: unknown, keys: string[], depth: number): Generator<Field> {
  if (depth > DEPTH_MAX) throw new RangeError("nested too deeply");
  if (typeof value === "string") yield { keys, value };
  if (typeof value !== "object" || value === null) return;
  for (const [key, item] of Object.entries(value)) {
    if (keys.at(-1) === "types") yield { keys, value: key }; // a router's keys are folders
    yield* walk(item, Array.isArray(value) ? keys : [...keys, key], depth + 1);
  }
}

function isReference(name: string, { keys, value }: Field): boolean {
  const key = keys.at(-1) ?? "";
  const isUnder = (pattern: RegExp) => keys.some((each) => pattern.test(each));
  if (!value) return false;
  if (isUnder(FOLLOWED_KEY) && !ORIGIN_KEY.test(key)) return true;
  if (key === "model_type" && value === "rag") return true; // its retriever has a default dataset
  if (isUnder(REGISTRY_KEY) && /[/:]/.test(value)) return true;
  const isComponent = PIPELINE.test(name) && !ORIGIN_KEY.test(key);
  if ((isUnder(MEMBER_KEY) || isComponent) && OUTWARD.test(value)) return true;
  if (isUnder(PATH_KEY)) return listSteps(name, value).some((step) => IGNORED.test(step));
  // A token or a label may be ".git", so under other keys only a path into an ignored folder counts.
  const folders = /\s/.test(value) ? [] : listSteps(name, value).slice(0, -1);
  return folders.some((step) => IGNORED.test(step));
}

/** Return the first part of each path that is looked up on the way to a target, relative to the model's folder. */
function listSteps(name: string, target: string): string[] {
  const path = name.split("/").slice(0, -1);
  return target.split(/[/\\]/).map((part) => {
    if (part === ".." && path.length > 0 && path.at(-1) !== "..") path.pop();
    else if (part !== "." && part !== "") path.push(part);
    return path[0] ?? "";
  });
}
