export { describeReplay } from "./result-sentences.ts";
