/** Load the page's translations, and keep the reader's choice of language. */

import { inflateSync, strFromU8 } from "fflate";
import { type Catalogue, Language } from "../sentences.ts";
import { loadStored, store } from "./storage.ts";

/** Each string is deflated JSON in base64. A language has the sentences in the order of `names`, null for a gap. */
export interface Packed {
  names: string;
  languages: Record<string, { called: string; sentences: string }>;
}

/** The build puts them into the script, so that its digest in the content policy covers every word. */
declare const PACKED_SENTENCES: Packed;

export const LANGUAGES = Object.entries(PACKED_SENTENCES.languages).map(([tag, { called }]) => ({ tag, called }));

function unpack<Item>(packed: string): Item[] {
  return JSON.parse(strFromU8(inflateSync(Uint8Array.from(atob(packed), (letter) => letter.charCodeAt(0)))));
}

function readCatalogue(tag: string): Catalogue {
  const sentences = unpack<Catalogue[string] | null>(PACKED_SENTENCES.languages[tag]?.sentences ?? "");
  return Object.fromEntries(NAMES.flatMap((name, place) => (sentences[place] ? [[name, sentences[place]]] : [])));
}

const NAMES = unpack<string>(PACKED_SENTENCES.names);
const ENGLISH = readCatalogue("en");

function open(tag: string): Language {
  const catalogue = tag === "en" ? ENGLISH : readCatalogue(tag);
  document.documentElement.lang = tag;
  document.documentElement.dir = catalogue["site.language.direction"] === "rtl" ? "rtl" : "ltr";
  const regional = navigator.languages.find((preferred) => new RegExp(`^${tag}-[A-Z]{2}$`).test(preferred));
  return new Language(regional ?? tag, catalogue, ENGLISH);
}

const preferredTags = [loadStored("language"), ...navigator.languages.map((tag) => tag.split("-")[0])];
export let language = open(preferredTags.find((preferred) => LANGUAGES.some(({ tag }) => tag === preferred)) ?? "en");

export function chooseLanguage(tag: string): void {
  store("language", tag);
  language = open(tag);
}

/** Return the catalogue's tag. That of `language` may name a region too, for dates and numbers. */
export function chosenTag(): string {
  return document.documentElement.lang;
}
