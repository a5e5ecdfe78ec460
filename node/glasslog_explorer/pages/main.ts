/** The explorer's entry point: the page layout and the router. */

import { say } from "../sentences.ts";
import { paragraph } from "./components.ts";
import { showDataset } from "./dataset.ts";
import { element, fill, joined, plainText, textNode } from "./dom.ts";
import { showEntry } from "./entry.ts";
import { showFile } from "./file.ts";
import { showRecord } from "./governance.ts";
import { showLab } from "./lab.ts";
import { chooseLanguage, chosenTag, LANGUAGES } from "./languages.ts";
import { showLiveStatus } from "./live-status.ts";
import { showList, showLookUp, showSearch } from "./look-up.ts";
import { showModel } from "./model.ts";
import { NETWORK } from "./network.ts";
import { href, readPlace } from "./routes.ts";
import { focusHeading, MAIN, type Page, Screen } from "./screen.ts";
import { showText } from "./text.ts";

const PAGES = new Map<string, Page>(
  Object.entries({
    search: showSearch,
    file: showFile,
    list: showList,
    model: showModel,
    dataset: showDataset,
    lab: showLab,
    entry: showEntry,
    record: showRecord,
    text: showText,
    wall: showLiveStatus,
  }),
);

const header = element("header");
const footer = element("footer");

function showLayout(page: string): void {
  const option = ({ tag, called }: (typeof LANGUAGES)[number]) =>
    element("option", { value: tag, lang: tag, selected: tag === chosenTag() }, textNode(called));
  const languages = element("select", {}, LANGUAGES.map(option));
  languages.addEventListener("change", () => {
    chooseLanguage(languages.value);
    showPage();
    header.querySelector("select")?.focus();
  });
  const links = Object.entries({
    "": say("site.menu.look-up"),
    text: say("site.text-page.title"),
    record: say("site.record.title"),
    wall: say("site.wall.title"),
  }).map(([place, label]) => element("a", { href: href(place), "aria-current": place === page && "page" }, label));
  fill(
    header,
    element("a", { class: "name", href: href("") }, say("site.name")),
    element("label", {}, joined([say("site.language"), languages])),
    element("nav", { "aria-label": plainText(say("site.menu")) }, links),
  );
  fill(
    footer,
    chosenTag() !== "en" && paragraph(say("site.translated"), element("code", {}, `sentences/${chosenTag()}.json`)),
    paragraph(say("page.about")),
    paragraph(say("site.origin", { origin: NETWORK.origin })),
  );
}

function showPage(): void {
  const { page, argument } = readPlace();
  const screen = new Screen(() => {
    showPage();
    focusHeading();
  });
  showLayout(page);
  document.body.classList.toggle("wide", page === "wall");
  (PAGES.get(page) ?? showLookUp)(screen, argument).catch((error) => screen.fail(error));
}

/** Accept files dropped outside the zone too. By default the browser would leave the page to open them. */
function catchDrops(): void {
  const hasFiles = (event: DragEvent) => event.dataTransfer?.types.includes("Files") ?? false;
  addEventListener("dragover", (event) => {
    if (hasFiles(event)) event.preventDefault();
    document.body.classList.toggle("dragging", hasFiles(event));
  });
  addEventListener("dragleave", () => document.body.classList.remove("dragging"));
  addEventListener("drop", (event) => {
    document.body.classList.remove("dragging");
    if (!event.dataTransfer || !hasFiles(event)) return;
    event.preventDefault();
    const zones = [...MAIN.querySelectorAll<HTMLInputElement>(".drop input:not([webkitdirectory])")];
    const input = zones.find((input) => input === event.target) ?? zones.at(-1);
    if (!input) return;
    input.files = event.dataTransfer.files;
    input.dispatchEvent(new Event("change"));
  });
}

document.getElementById("unrun")?.replaceWith(header, MAIN, footer);
addEventListener("hashchange", () => {
  showPage();
  focusHeading();
});
catchDrops();
showPage();
