/** Group dropped files into the shards of one model (specs/protocol/weights.md, K8). */

import { type Sentence, say } from "../sentences.ts";
import { type InspectedFile, inspectFile } from "./file-types.ts";
import type { NamedFile } from "./types.ts";

const PART = /^(?<stem>.*)-(?<number>\d{1,9})-of-(?<count>\d{1,9})(?<suffix>\.[^/]+)$/s;

/** What `from_pretrained` loads, in its order. */
const STANDARD_NAMES = [/^model\.safetensors$/, /^model\.safetensors\.index\.json$/];

/** The files that hold one model's tensors. */
export type Model = InspectedFile[];

export interface ShardGrouping {
  /** Sorted by name. */
  files: InspectedFile[];
  /** Empty if some files should form a model but do not. */
  models: Model[];
  /** The reasons why files do not form a model or a shard of one. */
  notes: Sentence[];
}

/** Read the files' headers, and group the shards of each model. */
export async function groupShards(given: readonly NamedFile[]): Promise<ShardGrouping> {
  const files: InspectedFile[] = [];
  for (const file of given) files.push(await inspectFile(file));
  files.sort((file, other) => Number(file.name > other.name) - Number(file.name < other.name));
  const indexed = files.flatMap(({ name, index }) => (index ? followIndex(name, index, files) : []));
  const rest = without(files, indexed).filter(({ holds }) => holds);
  const counted = followNames(rest);
  const all = [...indexed, ...counted, ...without(rest, counted).map((file): Group => ({ files: [file] }))];
  const faults = all.flatMap(
    (group) => group.fault ?? [...findDuplicate(group.files), ...findUnfinished(group.files, files)],
  );
  const models = all.map((group) => group.files).filter((model) => model.some(({ holds }) => holds?.tensors.length));
  const bare = without(rest, counted).filter(({ holds }) => !holds?.tensors.length);
  const notes = [...files.flatMap(({ note }) => note ?? []), ...faults];
  notes.push(...bare.map(({ name }) => say("site.file.bare", { name })));
  return { files, models: faults.length ? [] : models, notes };
}

/** Return the names of a model's shards, and of the index that lists them. */
export function listNames(model: Model, files: readonly InspectedFile[]): string[] {
  const names = model.map(({ name }) => name);
  const indexes = files.filter(({ index }) => index && names.includes([...index.values()][0] ?? ""));
  return [...names, ...indexes.map(({ name }) => name)];
}

/** Return the model that has a standard name, which wins among several. */
export function findStandard({ files, models }: ShardGrouping): Model | undefined {
  const find = (standard: RegExp) =>
    models.find((model) => listNames(model, files).some((name) => standard.test(name)));
  return STANDARD_NAMES.map(find).find(Boolean);
}

interface Group {
  files: InspectedFile[];
  fault?: Sentence;
}

function without(files: readonly InspectedFile[], groups: readonly Group[]): InspectedFile[] {
  const taken = new Set(groups.flatMap((group) => group.files));
  return files.filter((file) => !taken.has(file));
}

/** Return the shards that an index lists, checking that each tensor is in its listed file. */
function followIndex(name: string, index: ReadonlyMap<string, string>, all: readonly InspectedFile[]): Group {
  const exact = new Map(all.map((file) => [file.name, file]));
  const composed = new Map(all.map((file) => [file.name.normalize(), file]));
  const find = (path = "") => exact.get(path) ?? composed.get(path.normalize());
  const paths = [...new Set(index.values())];
  const files = [...new Set(paths.flatMap((path) => find(path) ?? []))].filter(({ holds }) => holds);
  const missing = paths.sort().find((path) => !find(path)?.holds);
  if (missing !== undefined) return { files, fault: say("site.file.part.missing", { missing, count: paths.length }) };
  const isListed = files.flatMap(
    (file) => file.holds?.tensors.map((tensor) => find(index.get(tensor.name)) === file) ?? [],
  );
  const fits = isListed.length === index.size && isListed.every(Boolean);
  return fits ? { files } : { files, fault: say("site.file.part.misfit", { name }) };
}

/** Group files by numbered names, such as `-00001-of-00004`. */
function followNames(files: readonly InspectedFile[]): Group[] {
  const groups: Group[] = [];
  const wholes = new Map<
    string,
    { count: number; spell(number: number): string; shards: Map<number, InspectedFile> }
  >();
  for (const file of files) {
    const { stem, number = "", count, suffix } = PART.exec(file.name)?.groups ?? {};
    const { parts = "1", tensors = [] } = file.holds ?? {};
    const isSplit = parts !== "0" && parts !== "1";
    if (isSplit && (!number || parts !== String(Number(count)))) {
      groups.push({ files: [file], fault: say("site.file.part.renamed", { name: file.name }) });
    } else if (number && (isSplit || tensors.length)) {
      const key = JSON.stringify([stem, Number(count), suffix]);
      const shardName = (other: number) => `${stem}-${String(other).padStart(number.length, "0")}-of-${count}${suffix}`;
      const whole = wholes.get(key) ?? { count: Number(count), spell: shardName, shards: new Map() };
      wholes.set(key, whole);
      whole.shards.set(Number(number), file);
    }
  }
  for (const { count, spell: shardName, shards } of wholes.values()) {
    const first = shards.has(0) ? 0 : 1;
    let absent = first;
    while (shards.has(absent)) absent++;
    const fault = absent < first + count && say("site.file.part.missing", { missing: shardName(absent), count });
    groups.push({ files: [...shards.values()], ...(fault && { fault }) });
  }
  return groups;
}

/** aria2 makes a file at its full length, and keeps a control file beside it until the download is done. */
function findUnfinished(model: readonly InspectedFile[], all: readonly InspectedFile[]): Sentence[] {
  const unfinished = model.filter(({ name }) => all.some((other) => other.name === `${name}.aria2`));
  return unfinished.map(({ name }) => say("site.file.fault.partial", { name }));
}

function findDuplicate(files: readonly InspectedFile[]): Sentence[] {
  const names = files.flatMap(({ holds }) => holds?.tensors.map(({ name }) => name) ?? []);
  return new Set(names).size < names.length ? [say("site.file.part.misfit", { name: files[0]?.name ?? "" })] : [];
}
