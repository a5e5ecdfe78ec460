/** The languages that the page speaks, and the one that its reader chose. */

import { type Catalogue, Language } from "../sentences.ts";
import { recall, remember } from "./memory.ts";

/** The build puts them into the script, so that its digest in the content policy covers every word. */
declare const CATALOGUES_JSON: string;
const CATALOGUES: Record<string, Catalogue> = JSON.parse(CATALOGUES_JSON);
export const TAGS = Object.keys(CATALOGUES);

function open(tag: string): Language {
  const catalogue = CATALOGUES[tag] ?? {};
  document.documentElement.lang = tag;
  document.documentElement.dir = catalogue["site.language.direction"] === "rtl" ? "rtl" : "ltr";
  const regional = navigator.languages.find((one) => one.startsWith(`${tag}-`) && /^\w+(-[A-Za-z0-9]+)+$/.test(one));
  return new Language(regional ?? tag, catalogue, CATALOGUES.en);
}

const wished = [recall("language"), ...navigator.languages.map((tag) => tag.split("-")[0])];
export let language = open(wished.find((tag) => tag && TAGS.includes(tag)) ?? "en");

export function chooseLanguage(tag: string): void {
  remember("language", tag);
  language = open(tag);
}

/** Return what a language calls itself. */
export function nameLanguage(tag: string): string {
  return String(CATALOGUES[tag]?.["site.language.name"] ?? tag);
}

/** Return the catalogue's tag. That of `language` may name a region too, for dates and numbers. */
export function chosenTag(): string {
  return document.documentElement.lang;
}
