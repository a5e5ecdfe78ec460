/** Group dropped files into the shards of one model (specs/weights.md, K8). */

import { type Said, say } from "../sentences.ts";
import { type Dropped, recognise } from "./file-types.ts";

const PART = /^(?<stem>.*)-(?<number>\d{1,9})-of-(?<count>\d{1,9})(?<suffix>\.[^/]+)$/s;

/** The files that hold one model's tensors. */
export type Model = Dropped[];

export interface Joined {
  /** In the order of their names. */
  files: Dropped[];
  /** None where some files should make a model and do not. */
  models: Model[];
  /** The reasons why files do not form a model or a shard of one. */
  notes: Said[];
}

/** Read the headers of the files, and join those that belong together. */
export async function join(given: readonly File[]): Promise<Joined> {
  const files: Dropped[] = [];
  for (const file of given) files.push(await recognise(file));
  files.sort((one, other) => Number(one.name > other.name) - Number(one.name < other.name));
  const indexed = files.flatMap(({ name, index }) => (index ? followIndex(name, index, files) : []));
  const rest = without(files, indexed).filter(({ holds }) => holds);
  const counted = followNames(rest);
  const all = [...indexed, ...counted, ...without(rest, counted).map((one): Group => ({ files: [one] }))];
  const faults = all.flatMap(
    (group) => group.fault ?? [...findTwice(group.files), ...findUnfinished(group.files, files)],
  );
  const models = all.map((group) => group.files).filter((model) => model.some(({ holds }) => holds?.tensors.length));
  const bare = without(rest, counted).filter(({ holds }) => !holds?.tensors.length);
  const notes = [...files.flatMap(({ note }) => note ?? []), ...faults];
  notes.push(...bare.map(({ name }) => say("site.file.bare", { name })));
  return { files, models: faults.length ? [] : models, notes };
}

interface Group {
  files: Dropped[];
  fault?: Said;
}

function without(files: readonly Dropped[], groups: readonly Group[]): Dropped[] {
  const taken = new Set(groups.flatMap((group) => group.files));
  return files.filter((file) => !taken.has(file));
}

/** Return the shards of an index, in which each tensor is where it says. */
function followIndex(name: string, index: ReadonlyMap<string, string>, all: readonly Dropped[]): Group {
  const exact = new Map(all.map((file) => [file.name, file]));
  const composed = new Map(all.map((file) => [file.name.normalize(), file]));
  const find = (path = "") => exact.get(path) ?? composed.get(path.normalize());
  const paths = [...new Set(index.values())];
  const files = [...new Set(paths.flatMap((path) => find(path) ?? []))].filter(({ holds }) => holds);
  const missing = paths.sort().find((path) => !find(path)?.holds);
  if (missing !== undefined) return { files, fault: say("site.file.part.missing", { missing, count: paths.length }) };
  const held = files.flatMap((file) => file.holds?.tensors.map((one) => find(index.get(one.name)) === file) ?? []);
  const fits = held.length === index.size && held.every(Boolean);
  return fits ? { files } : { files, fault: say("site.file.part.misfit", { name }) };
}

/** Group files by numbered names, such as `-00001-of-00004`. */
function followNames(files: readonly Dropped[]): Group[] {
  const groups: Group[] = [];
  const wholes = new Map<string, { count: number; spell(number: number): string; shards: Map<number, Dropped> }>();
  for (const file of files) {
    const { stem, number = "", count, suffix } = PART.exec(file.name)?.groups ?? {};
    const { parts = "1", tensors = [] } = file.holds ?? {};
    const isSplit = parts !== "0" && parts !== "1";
    if (isSplit && (!number || parts !== String(Number(count)))) {
      groups.push({ files: [file], fault: say("site.file.part.renamed", { name: file.name }) });
    } else if (number && (isSplit || tensors.length)) {
      const key = JSON.stringify([stem, Number(count), suffix]);
      const spell = (other: number) => `${stem}-${String(other).padStart(number.length, "0")}-of-${count}${suffix}`;
      const whole = wholes.get(key) ?? { count: Number(count), spell, shards: new Map() };
      wholes.set(key, whole);
      whole.shards.set(Number(number), file);
    }
  }
  for (const { count, spell, shards } of wholes.values()) {
    const first = shards.has(0) ? 0 : 1;
    let absent = first;
    while (shards.has(absent)) absent++;
    const fault = absent < first + count && say("site.file.part.missing", { missing: spell(absent), count });
    groups.push({ files: [...shards.values()], ...(fault && { fault }) });
  }
  return groups;
}

/** aria2 makes a file at its full length, and keeps a control file beside it until the download is done. */
function findUnfinished(model: readonly Dropped[], all: readonly Dropped[]): Said[] {
  const unfinished = model.filter(({ name }) => all.some((other) => other.name === `${name}.aria2`));
  return unfinished.map(({ name }) => say("site.file.fault.partial", { name }));
}

function findTwice(files: readonly Dropped[]): Said[] {
  const names = files.flatMap(({ holds }) => holds?.tensors.map(({ name }) => name) ?? []);
  return new Set(names).size < names.length ? [say("site.file.part.misfit", { name: files[0]?.name ?? "" })] : [];
}
