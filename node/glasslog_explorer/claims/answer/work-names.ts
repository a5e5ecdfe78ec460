/** Name each work of an answer so that it differs from every other one in that answer (AN3), as in `work_names.py`. */

import { type Sentence, say } from "../../sentences.ts";
import { artifactKey, findAddress, toArtifactRef } from "../artifact.ts";
import type { ArtifactRef } from "../artifact-ref.ts";
import { type LoggedWork, toWork } from "../declared-bases.ts";
import { sentenceKey, truncate } from "../formatting.ts";
import type { Edge, Lineage } from "../lineage.ts";
import { findCitedPart, findHubReference } from "../source-names.ts";

const DIGEST_SHOWN = 16;
const PLAIN_NAME = /^\w[\w.+/-]*$/;

/** The names of a model and of the other works that its answer may mention. A name is `about` that work's page. */
export class WorkNames {
  readonly #names = new Map<string, Sentence>();
  readonly #pages = new Map<string, ArtifactRef | undefined>();
  readonly #uses = new Map<string, number>();

  constructor(model: LoggedWork, others: readonly LoggedWork[]) {
    // The heading names the model's author, so the rows need not.
    this.#names.set(identify(model), formatTitle(model.name, model.version));
    for (const work of others) {
      if (this.#names.has(identify(work))) continue;
      this.#names.set(identify(work), nameWithAuthor(work));
      this.#pages.set(identify(work), findPage(work));
    }
    for (const key of [...this.#names.values()].map(sentenceKey)) this.#uses.set(key, (this.#uses.get(key) ?? 0) + 1);
  }

  /** Return a work's name, version and author, and the start of its digest if another work has the same. */
  name(work: LoggedWork): Sentence {
    let name = this.#names.get(identify(work)) ?? nameWithAuthor(work);
    const uses = this.#uses.get(sentenceKey(name)) ?? 0;
    if (uses > 1 && work.digest.length > 0) {
      name = say("answer.name.digest", { name, digest: artifactKey(work).slice(0, DIGEST_SHOWN) });
    }
    return linkName(name, this.#pages.get(identify(work)));
  }
}

/** Return `NAME@VERSION`. A part that is not one plain word is quoted, so that it cannot pass for our words. */
export function formatTitle(name: string, version?: string): Sentence {
  if (version === undefined) return quote(name);
  const [first, second] = [truncate(name), truncate(version)];
  // As one piece of text, it keeps its order in a right-to-left sentence.
  if (PLAIN_NAME.test(first) && PLAIN_NAME.test(second)) return say("site.claims.text", { text: `${first}@${second}` });
  return say("answer.name.version", { name: quote(name), version: quote(version) });
}

/** Return the source of a lineage edge. It has an author only if the edge cites that author's attestation. */
export function findSourceWork(lineage: Lineage, edge: Edge): LoggedWork {
  const { digest } = edge.source;
  const pin = findHubReference(edge);
  if (pin) return { kind: "model", digest, name: truncate(pin.repository), isOnHub: true };

  const part = findCitedPart(lineage, edge);
  const entry = part?.work ?? part?.stated?.[0];
  if (!part || !entry) return toWork(digest, undefined, edge.called);
  const name = truncate(toArtifactRef(part).name);
  return { ...toWork(digest, entry), name, version: lineage.versions.get(entry.index) };
}

/** Mark a name as that of a work with a page. */
export function linkName(name: Sentence, page: ArtifactRef | undefined): Sentence {
  if (!page) return name;
  return { ...name, about: page };
}

/** Return the page of a work that the log has an attestation of. */
export function findPage({ kind, digest, name, author, entry }: LoggedWork): ArtifactRef | undefined {
  if (!entry) return undefined;
  const address = findAddress(entry);
  return { kind, digest, name, author: author ?? null, index: entry.index, ...(address && { address }) };
}

function identify(work: LoggedWork): string {
  return JSON.stringify([artifactKey(work) || work.name, work.author]);
}

function nameWithAuthor({ name, version, author }: LoggedWork): Sentence {
  const title = formatTitle(name, version);
  if (author === undefined) return title;
  return say("answer.name.author", { name: title, author });
}

function quote(text: string): Sentence {
  const name = truncate(text);
  if (PLAIN_NAME.test(name)) return say("site.claims.text", { text: name });
  return say("site.claims.quoted", { name });
}
