/** Load the page's translations, and keep the reader's choice of language. */

import { type Catalogue, Language } from "../sentences.ts";
import { loadStored, store } from "./storage.ts";

/** A language has its sentences in the order of `names`, with null for a gap. */
export interface Translations {
  names: string[];
  languages: Record<string, { called: string; sentences: (Catalogue[string] | null)[] }>;
}

/** The build puts them into the script, so that its digest in the content policy covers every word. */
declare const TRANSLATIONS: Translations;
const { names, languages } = TRANSLATIONS;

export const LANGUAGES = Object.entries(languages).map(([tag, { called }]) => ({ tag, called }));

function readCatalogue(tag: string): Catalogue {
  const sentences = languages[tag]?.sentences ?? [];
  return Object.fromEntries(names.flatMap((name, place) => (sentences[place] ? [[name, sentences[place]]] : [])));
}

const ENGLISH = readCatalogue("en");
export const ENGLISH_LANGUAGE = new Language("en", ENGLISH);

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
