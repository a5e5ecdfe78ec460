/** Answer many conformance cases in one process. The input is a JSON list with the arguments of each. */

import { readFileSync } from "node:fs";
import { answerCase } from "./conformance-case.ts";

const cases: string[][] = JSON.parse(readFileSync(0, "utf8"));
const answers: string[] = [];
for (const args of cases) answers.push(await answerCase(args));
console.log(JSON.stringify(answers));
