/** The explorer's entry point: the page layout and the router. */

import { say } from "../sentences.ts";
import { showAbout } from "./about.ts";
import { code, findDropZone, icon, paragraph } from "./components.ts";
import { showDataset } from "./dataset.ts";
import { element, fill, joined, plainText, textNode } from "./dom.ts";
import { collectDropped } from "./dropped.ts";
import { showEntry } from "./entry.ts";
import { showFile, takeFiles } from "./file.ts";
import { showRecord } from "./governance.ts";
import { showHome } from "./home.ts";
import { showLab } from "./lab.ts";
import { chooseLanguage, chosenTag, LANGUAGES } from "./languages.ts";
import { showLiveStatus } from "./live-status.ts";
import { searchBox, showList, showSearch } from "./look-up.ts";
import { showModel } from "./model.ts";
import { showPin } from "./pin.ts";
import { changePage, type Position } from "./position.ts";
import { href, readPlace } from "./routes.ts";
import { DEMO, focusHeading, MAIN, MARK, ORIGIN, type Page, Screen } from "./screen.ts";
import { beginPage } from "./session.ts";
import { showText } from "./text.ts";

const PAGES = new Map<string, Page>(
  Object.entries({
    about: showAbout,
    search: showSearch,
    file: showFile,
    list: showList,
    model: showModel,
    pin: showPin,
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

function showHeader(): void {
  const links = Object.entries({
    "#/list/model": say("site.search.models"),
    "#/list/dataset": say("site.search.datasets"),
    "#/list/lab": say("site.menu.labs"),
    "#/file": say("site.check.title"),
    "#/text": say("site.text-page.title"),
    "#/record": say("site.menu.record"),
    "#/about": say("site.about.title"),
  }).map(([place, label]) => element("a", { href: place, "aria-current": place === location.hash && "page" }, label));
  fill(
    header,
    element("a", { class: "brand", href: href("") }, icon("logo"), say("site.name")),
    searchBox(),
    element("nav", { "aria-label": plainText(say("site.menu")) }, links),
    MARK,
  );
}

function showFooter(): void {
  const option = ({ tag, called }: (typeof LANGUAGES)[number]) =>
    element("option", { value: tag, lang: tag, selected: tag === chosenTag() }, textNode(called));
  const languages = element("select", {}, LANGUAGES.map(option));
  languages.addEventListener("change", () => {
    chooseLanguage(languages.value);
    showPage();
    footer.querySelector("select")?.focus();
  });
  const live = element("a", { href: href("wall") }, say("site.wall.title"));
  const about = [
    paragraph(say("site.footer.limits"), say("site.footer.coverage")),
    paragraph(ORIGIN, live),
    chosenTag() !== "en" && paragraph(say("site.translated"), code(`sentences/${chosenTag()}.json`)),
  ];
  fill(footer, element("div", {}, about), element("label", {}, joined([say("site.language"), languages])));
}

/** Close the mark's details as a menu closes: on Escape, or on a click elsewhere. */
function dismissMark(): void {
  const close = () => MARK.querySelector("[open]")?.removeAttribute("open");
  addEventListener("keydown", ({ key }) => key === "Escape" && close());
  addEventListener("click", (event) => event.composedPath().includes(MARK) || close());
}

function showPage(position?: Position): void {
  const { page, argument } = readPlace();
  const screen = new Screen(() => {
    showPage();
    focusHeading();
  }, position);
  beginPage();
  showHeader();
  showFooter();
  document.body.dataset.page = PAGES.has(page) ? page : "home";
  (PAGES.get(page) ?? showHome)(screen, argument).catch((error) => screen.fail(error));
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
    const take = findDropZone(event.target) ?? takeFiles;
    collectDropped(event.dataTransfer).then((files) => files.length && take(files), reportError);
  });
}

document.getElementById("unrun")?.replaceWith(header, DEMO, MAIN, footer);
addEventListener("hashchange", () => {
  showPage(changePage());
  focusHeading();
});
catchDrops();
dismissMark();
showPage(changePage());
