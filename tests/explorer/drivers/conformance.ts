/** Answer the conformance runner (tests/conformance/README.md) with the explorer's verifier. */

import { answerCase } from "./conformance-case.ts";

console.log(await answerCase(process.argv.slice(2)));
