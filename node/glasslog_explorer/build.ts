/** Build `built/` from the sources: the page as one file and the verifier as one module. `--check` only compares. */

import { createHash } from "node:crypto";
import { globSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type BuildOptions, build } from "esbuild";
import { gzipSync, strToU8 } from "fflate";
import { encodeBase85 } from "./pages/base85.ts";
import type { Translations } from "./pages/languages.ts";
import type { Catalogue } from "./sentences.ts";

const HERE = import.meta.dirname;
const SENTENCES = "../../protocol/glasslog/text/sentences";

function read(path: string): string {
  return readFileSync(join(HERE, path), "utf8");
}

interface BuildOutput {
  code: string;
  /** The source files that were bundled. */
  inputs: string[];
}

async function bundle(entry: string, options: BuildOptions): Promise<BuildOutput> {
  const { outputFiles, metafile } = await build({
    ...{ absWorkingDir: HERE, entryPoints: [entry], bundle: true, target: "es2022", legalComments: "none" },
    ...{ charset: "utf8", ...options, write: false, metafile: true },
  });
  return { code: outputFiles.map((file) => file.text).join(""), inputs: Object.keys(metafile.inputs) };
}

/** Return the licence of each library that was bundled. */
function describeLicences(...bundles: BuildOutput[]): string {
  const folders = bundles.flatMap(({ inputs }) =>
    inputs.flatMap((path) => path.match(/^node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? []),
  );
  const licences = [...new Set(folders)].sort().map((folder) => {
    const { name, version } = JSON.parse(read(`${folder}/package.json`));
    const file = readdirSync(join(HERE, folder)).find((entry) => /^license(\.md)?$/i.test(entry));
    if (!file) throw new Error(`${folder} has no licence file`);
    return `${name} ${version}\n\n${read(`${folder}/${file}`).trim()}`;
  });
  return ["glasslog, under the Apache License 2.0, with these libraries:", ...licences].join("\n\n");
}

/** Return the sentence keys that the page's sources use. */
function listSentenceNames(): string[] {
  const sources = globSync(["sentences.ts", "*/*.ts", "claims/answer/*.ts"], { cwd: HERE }).map(read).join("\n");
  const literals = [...sources.replace(/\$\{[^}]*\}/g, "*").matchAll(/["`]([a-z]+\.[\w.*-]+)["`]/g)];
  const patterns = literals.map(([, name = ""]) => name.replaceAll(".", "\\.").replaceAll("*", ".*"));
  const pattern = new RegExp(`^(${patterns.join("|")})$`);
  return Object.keys(readCatalogue("en")).filter((name) => pattern.test(name));
}

function readCatalogue(tag: string): Catalogue {
  return JSON.parse(read(`${SENTENCES}/${tag}.json`));
}

function collectSentences(): Translations {
  const names = listSentenceNames();
  const tags = globSync("*.json", { cwd: join(HERE, SENTENCES) }).map((file) => file.replace(".json", ""));
  const languages = tags.sort().map((tag) => {
    const catalogue = readCatalogue(tag);
    return [tag, { called: catalogue["site.language.name"] ?? tag, sentences: names.map((name) => catalogue[name]) }];
  });
  return { names, languages: Object.fromEntries(languages) };
}

/** Return the loader with the script inside. Unlike Node.js's zlib, fflate gives the same bytes on every machine. */
function packScript(code: string): Promise<BuildOutput> {
  const packed = gzipSync(strToU8(code), { level: 9, mem: 12, mtime: 0 });
  const define = { PACKED_SCRIPT: JSON.stringify(encodeBase85(packed)), PACKED_LENGTH: String(packed.length) };
  return bundle("pages/loader.ts", { format: "iife", minify: true, define });
}

function hashForPolicy(text: string): string {
  return `'sha256-${createHash("sha256").update(text).digest("base64")}'`;
}

async function makePage(): Promise<string> {
  // The script is a function, so that it can give its own source to a worker, which needs no translations.
  const banner = { js: '(function run(TRANSLATIONS){const WORKER_CODE="("+run+")()";' };
  const footer = { js: `})(${JSON.stringify(collectSentences())});` };
  const script = await bundle("pages/start.ts", { format: "iife", minify: true, banner, footer });
  const loader = await packScript(script.code);
  const style = await bundle("pages/page.css", { minify: true });
  const parts: Record<string, string> = {
    LICENCES: describeLicences(script),
    SCRIPT: loader.code,
    SCRIPT_HASHES: [loader, script].map(({ code }) => hashForPolicy(code)).join(" "),
    STYLE: style.code,
    STYLE_HASH: hashForPolicy(style.code),
  };
  return read("pages/page.html").replace(/@([A-Z_]+)@/g, (place, name) => parts[name] ?? place);
}

async function makeVerifier(): Promise<string> {
  const library = await bundle("verifier/index.ts", { format: "esm", minify: true, keepNames: true });
  return `/*\n${describeLicences(library)}\n*/\n${library.code}`;
}

const outputs = { "built/explorer.html": await makePage(), "built/verifier.mjs": await makeVerifier() };
for (const [path, text] of Object.entries(outputs)) {
  if (!process.argv.includes("--check")) writeFileSync(join(HERE, path), text);
  else if (read(path) !== text) {
    console.error(`${path} is not what its sources make. Next: deploy/run explorer`);
    process.exitCode = 1;
  }
}
