/** Assemble the content of a dataset's page: its source, its terms and its users (specs/protocol/claims.md, Q5, Q6). */

import type { Finder } from "../search/types.ts";
import { type Sentence, say } from "../sentences.ts";
import type { Entry } from "../verifier/types.ts";
import { writeDatasetAnswer } from "./answer/model-answer.ts";
import { writeWithinLimits } from "./answer/rows.ts";
import { type Artifact, artifactKey, asShown, authorOf } from "./artifact.ts";
import type { ArtifactRef } from "./artifact-ref.ts";
import { findRequested } from "./attribution.ts";
import { type Claim, distinct, filterKinds } from "./claim.ts";
import { Claims } from "./claim-lookup.ts";
import { describeClaims, listClaimIndices } from "./competing.ts";
import { buildAncestorTree, describeFamily, listIndices } from "./family.ts";
import type { Relative } from "./family-tree.ts";
import { formatDate, joinSentences, resourceName, sentenceKey } from "./formatting.ts";
import { describeGrant, describeLicences, describeSource, listRights } from "./licences.ts";
import { passesOnContents } from "./lineage.ts";
import { toAuthor } from "./publishers.ts";
import { listNames, summarizeClaim } from "./summaries.ts";
import type { Answer, CitedSentence, DatasetPage, MissingClaim } from "./types.ts";
import { examineClaim } from "./work-state.ts";

type DatasetClaim = Claim<"dataset:v1">;

/** The most sentences in one answer. The rest are counted. */
const LISTED = 12;
/** The most descendants of a dataset whose own descendants are looked up after a hit. */
const FOLLOWED_MAX = 24;
/** Only these are linked: one email address without headers, or a web page without a user name. */
const CONTACT = /^(?:mailto:[\w.+-]+@[\w-]+(?:\.[\w-]+)+|https:\/\/[\w.:-]+(?:[/?#][!-~]*)?)$/;

/** Describe a dataset, as `describeModel` describes a model. */
export async function describeDataset(
  finder: Finder,
  digest: Uint8Array,
  requested?: string,
): Promise<DatasetPage | MissingClaim | null> {
  const claims = new Claims(finder);
  const publisher = await toAuthor(finder, requested);
  const [found] = await Promise.all([findRequested(claims, "dataset", digest, publisher), claims.cover()]);
  const part = asShown(found);
  if (publisher !== undefined && authorOf(part) !== publisher) {
    const competing = await describeClaims(claims, part, authorOf(part) ?? undefined);
    return competing.claims.length ? { publisher, competing, isCut: claims.isCut } : describeDataset(finder, digest);
  }
  const [first] = filterKinds(part.stated ?? [], "dataset:v1");
  if (first === undefined) return null;

  const examined = await examineClaim(claims, found, requested);
  const answers = await answerQuestions(claims.within(), part, first);
  const limited = await writeWithinLimits((room) => writeDatasetAnswer(claims, examined, room));
  const { thing, state, name, competing, warnings, all, lineage } = examined;
  const up = buildAncestorTree(lineage);
  const cited = [...answers, ...all.flags, ...all.notes, ...listClaimIndices(competing)];
  const indices = new Set([...cited.flatMap((each) => each.indices), ...listIndices(up)]);
  return {
    thing,
    state,
    name,
    competing,
    warnings,
    notes: all.notes,
    ...limited,
    answers,
    up,
    indices: [...indices].sort((index, other) => index - other),
    isCut: claims.isCut,
  };
}

/** A model or training run that descends from a dataset, by the entry `index`. `via` is what lies between them. */
export interface Trained {
  thing: ArtifactRef;
  index: number | null;
  via: ArtifactRef | null;
}

/** Return the models that were trained on a dataset or made from those, and the runs that gave none. */
export async function listTrained(finder: Finder, dataset: ArtifactRef) {
  const { root, ...family } = await describeFamily(finder, dataset);
  const queue: (Trained & Pick<Relative, "descend">)[] = [{ ...root, via: null }];
  const keyOf = (thing: ArtifactRef) => `${artifactKey(thing)} ${thing.author}`;
  const [seen, fruitless] = [new Set([keyOf(root.thing)]), new Set<Trained>()];
  let isCut = family.isCut;
  for (const [place, parent] of queue.entries()) {
    isCut ||= place >= FOLLOWED_MAX;
    if (place >= FOLLOWED_MAX) break;
    const generation = await parent.descend?.();
    isCut ||= generation?.isCut ?? false;
    // A finding is no attestation of training, a teacher passes on no data, and other publishers are listed apart.
    const declared =
      generation?.relatives.filter(
        ({ links, isUnweighed }) => !isUnweighed && links.some((link) => !link.finding && passesOnContents(link)),
      ) ?? [];
    const isRun = parent.thing.kind === "run";
    if (isRun && !declared.length) fruitless.add(parent);
    for (const child of declared.filter(({ thing }) => !seen.has(keyOf(thing)))) {
      seen.add(keyOf(child.thing));
      queue.push({
        ...child,
        ...(isRun ? { via: parent.via, index: parent.index } : { via: place ? parent.thing : null }),
      });
    }
  }
  return { trained: queue.filter((found) => found.thing.kind === "model" || fruitless.has(found)), isCut };
}

/** Return the contact that a dataset's author declared last, for this dataset or in its profile (D35). */
export async function findContact(finder: Finder, entry: Entry): Promise<{ uri: string; index: number } | null> {
  const claims = new Claims(finder);
  const query = { by: "author", author: entry.author.name } as const;
  const [profile] = await claims.effective(await claims.read("author:v1", query, { most: 1, newestFirst: true }));
  const declared = [
    { uri: entry.statement?.predicate.contact, index: entry.index },
    { uri: profile?.predicate.contact, index: profile?.index ?? 0 },
  ].flatMap(({ uri, index }) => (typeof uri === "string" && CONTACT.test(uri) ? [{ uri, index }] : []));
  return declared.sort((one, other) => other.index - one.index)[0] ?? null;
}

/** The log does not know who owns data, so the terms of the claim's author are kept apart from all others'. */
async function answerQuestions(claims: Claims, part: Artifact, first: DatasetClaim): Promise<Answer[]> {
  const licences = describeLicences(claims, part);
  const rights = await listRights(claims, part);
  const grants = rights.map((claim) => {
    const grant = describeGrant(part, claim);
    return { ...grant, sentence: joinSentences(grant.sentence, summarizeClaim(claim)) };
  });
  const { author } = first;
  const stated = filterKinds(part.stated ?? [], "dataset:v1");
  const describeEach = (describe: (claim: DatasetClaim) => Sentence | undefined): CitedSentence[] =>
    stated.flatMap((dataset) =>
      [describe(dataset) ?? []].flat().map((sentence) => ({ sentence, indices: [dataset.index] })),
    );
  const ask = (question: Sentence, sentences: CitedSentence[]) => buildAnswer(question, sentences, claims.isCut);
  return [
    ask(say("site.claims.data.source"), describeOrigin(part, first)),
    ask(say("site.claims.data.licence"), licences),
    ask(
      say("site.claims.data.grants.own", { author }),
      grants.filter((grant) => grant.isOwn),
    ),
    ask(
      say("site.claims.data.grants"),
      grants.filter((grant) => !grant.isOwn),
    ),
    ask(say("site.claims.data.reserved"), describeEach(describeReservation)),
    ask(say("site.claims.data.personal"), [...describeEach(describePersonal), ...describeEach(describeConsent)]),
  ];
}

/** Build an answer from deduplicated sentences. If the log was not read completely, it does not claim "nothing". */
function buildAnswer(question: Sentence, sentences: readonly CitedSentence[], isCut: boolean): Answer {
  const all = distinct(sentences, (sentence) => sentenceKey(sentence.sentence));
  const [says, ...more] = all.slice(0, LISTED).map((sentence) => sentence.sentence);
  if (says === undefined) {
    return { question, says: say(isCut ? "site.claims.unread" : "model.silent"), more, indices: [], isAnswered: false };
  }
  if (all.length > LISTED) more.push(say(isCut ? "site.claims.more" : "model.more", { count: all.length - LISTED }));
  const indices = [...new Set(all.slice(0, LISTED).flatMap((each) => each.indices))].sort(
    (index, other) => index - other,
  );
  return { question, says, more, indices, isAnswered: true };
}

function describeOrigin(part: Artifact, { author, index, predicate }: DatasetClaim): CitedSentence[] {
  const { sources, collected, records, declaredUnverified } = predicate;
  const more = [
    sources.length > 0 && say("site.claims.data.taken", { author, names: listNames(sources.map(resourceName)) }),
    records !== undefined && say("site.claims.data.records", { author, count: records }),
    collected?.end !== undefined &&
      say("site.claims.data.collected", { author, start: formatDate(collected.start), end: formatDate(collected.end) }),
    declaredUnverified.length > 0 && say("site.claims.data.unchecked", { author }),
  ];
  return [...describeSource(part), ...more.flatMap((sentence) => (sentence ? [{ sentence, indices: [index] }] : []))];
}

function describeReservation({ author, predicate: { reservation } }: DatasetClaim): Sentence | undefined {
  if (reservation === undefined) return undefined;
  const where =
    reservation.protocols.length > 0 && say("site.claims.data.looked", { names: listNames(reservation.protocols) });
  return joinSentences(say(`site.claims.data.reserved.${reservation.reserved}`, { author }), where);
}

function describePersonal({ author, predicate }: DatasetClaim): Sentence | undefined {
  return predicate.personalData && say(`site.claims.data.personal.${predicate.personalData}`, { author });
}

function describeConsent({ author, predicate: { consent } }: DatasetClaim): Sentence | undefined {
  return consent && say("site.claims.data.ground", { author, ground: say(`site.claims.ground.${consent.basis}`) });
}
