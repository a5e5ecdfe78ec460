/** The page and its workers run one script, so that the code they share is stored once. */

if ("document" in globalThis) import("./main.ts");
else import("./worker.ts");
