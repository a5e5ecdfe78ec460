/** The start page: drop a file, or search for a name, a lab or a digest. */

import { say } from "../sentences.ts";
import { fromHex } from "../verifier/bytes.ts";
import { isPublisherName } from "../verifier/fields.ts";
import { ADMISSION_TYPE } from "../verifier/publishers.ts";
import { aside, dropZone, labLink, list, paragraph, section, sources } from "./components.ts";
import { type Child, element, plainText } from "./dom.ts";
import { listByStanding, typeOf } from "./entries.ts";
import { takeFiles } from "./file.ts";
import { publisherRow } from "./publishers.ts";
import { goTo, href } from "./routes.ts";
import type { Page, Screen } from "./screen.ts";
import { describeIdentity } from "./search-result.ts";
import { type Visit, visit } from "./session.ts";
import { describeCoverage } from "./verification-state.ts";

const LISTS = ["release", "model", "dataset"] as const;
/** In a longer log the newest releases are far apart, and loading them would delay the search for a dropped file. */
const SHORT_LOG = 16_384;
const QUERY_MAX = 500;
const LABS_SHOWN = 50;
const PUBLISHERS_SHOWN = 8;

/** Return a search form. The header has a small one; the home page and the results have a large one. */
export function searchBox(text = "", size: "small" | "large" = "small"): HTMLElement {
  const label = plainText(say("site.look-up.search"));
  const attributes = { type: "search", dir: "auto", maxlength: String(QUERY_MAX), placeholder: label };
  const field = element("input", { ...attributes, "aria-label": label });
  Object.assign(field, { value: text, spellcheck: false, autocapitalize: "off" });
  const go = element("button", { class: size === "large" && "go" }, say("site.look-up.go"));
  const form = element("form", { role: "search", class: `search-box ${size}` }, field, go);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (field.value.trim()) goTo(href("search", field.value.trim()));
  });
  return form;
}

export function beginLookUp(screen: Screen, text = ""): void {
  const form = searchBox(text, "large");
  screen.begin(
    say("site.look-up.title"),
    aside(say("site.look-up.about")),
    dropZone(say("site.look-up.drop"), say("site.look-up.private"), takeFiles, { multiple: true }),
    form,
  );
}

export const showLookUp: Page = async (screen) => {
  beginLookUp(screen);
  const opened = await visit();
  const listing = { query: { by: "type", type: typeOf("release") }, newestFirst: true, most: 5 } as const;
  const releases = opened.log.size <= SHORT_LOG && (await listByStanding(screen, opened.finder, listing));
  const lists = LISTS.map((kind) => element("a", { href: href("list", kind) }, say(`site.list.${kind}`)));
  const body = [section(say("site.list.release"), releases), section(say("site.list.all"), list(lists))];
  await screen.show(opened, { body });
};

export const showList: Page = async (screen, argument) => {
  const kind = LISTS.find((kind) => kind === argument) ?? "release";
  screen.begin(say(`site.list.${kind}`));
  const opened = await visit();
  const query = { by: "type", type: typeOf(kind) } as const;
  const found = await listByStanding(screen, opened.finder, { query, newestFirst: true });
  await screen.show(opened, { body: found ?? paragraph(say("site.list.empty")) });
};

const DIGITS = "((?:[0-9a-f]{2}){16,64})";
const PASTED = [`^(?:.*[:=] ?|0x)?${DIGITS}$`, `^${DIGITS} .*$`].map((form) => new RegExp(form, "i"));

/** Extract a digest from pasted text: bare, grouped, after an algorithm prefix, or before a file name. */
export function readDigest(text: string): Uint8Array | null {
  const ungrouped = /^[0-9a-f\s:]+$/i.test(text) ? text.replace(/[\s:]/g, "") : text;
  const hex = PASTED.map((form) => ungrouped.match(form)?.[1]).find(Boolean);
  return hex ? fromHex(hex.toLowerCase()) : null;
}

export const showSearch: Page = async (screen, argument) => {
  const text = argument.trim().slice(0, QUERY_MAX);
  beginLookUp(screen, text);
  const opened = await visit();
  const digest = readDigest(text);
  const publisher = digest && (await publisherRow(opened, digest));
  const lead = digest
    ? [section(say("site.search.publishers"), publisher), await describeIdentity(opened, { digests: [digest] })]
    : await searchNames(screen, opened, text);
  await screen.answer(opened, text, lead);
};

async function searchNames(screen: Screen, { log, finder }: Visit, text: string): Promise<Child> {
  const named = (type?: string) => listByStanding(screen, finder, { query: { by: "name", text, type } });
  const [members, models, datasets, admissions] = await Promise.all([
    log.members(),
    named(typeOf("model")),
    named(typeOf("dataset")),
    finder.find({ by: "name", text, type: ADMISSION_TYPE }, { most: PUBLISHERS_SHOWN }),
  ]);
  const labs = members.filter((member) => member.name.includes(text.toLowerCase())).slice(0, LABS_SHOWN);
  const admitted = [
    text.toLowerCase(),
    ...admissions.entries.map(({ statement }) => statement?.subjects[0]?.name ?? ""),
  ];
  const publishers = await Promise.all(
    [...new Set(admitted)].filter(isPublisherName).map((name) => publisherRow({ log, finder }, name)),
  );
  const others = async () => (await named()) ?? paragraph(say("site.search.nothing", { text }));
  const hasArtifacts = models || datasets;
  return [
    /^\d{1,15}$/.test(text) && Number(text) < log.size && paragraph(sources([Number(text)])),
    section(say("site.search.labs"), list(labs.map(({ name }) => labLink(name)))),
    section(
      say("site.search.publishers"),
      list([...publishers, admissions.hasMore && say("site.publisher.more")], "entries"),
    ),
    section(say("site.search.models"), models),
    section(say("site.search.datasets"), datasets),
    hasArtifacts ? screen.action(say("site.search.all"), others) : section(say("site.search.entries"), await others()),
    /^(\w+:)?[0-9a-f]{12,}(…|\.\.\.)?$/i.test(text) && paragraph(say("site.search.part-digest")),
    aside(say("site.search.names"), ...describeCoverage(await finder.coverage())),
  ];
}
