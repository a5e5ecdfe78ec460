/** The API through which pages get descriptions of models, datasets, labs and entries. */

export { writeUnknown } from "./answer/model-answer.ts";
export type { AnswerItem, LimitedAnswer, ModelAnswer, State } from "./answer/rows.ts";
export { addressOf } from "./artifact.ts";
export type * from "./artifact-ref.ts";
export { describeCompeting, listAbout } from "./competing.ts";
export { describeDataset, findContact, listTrained, type Trained } from "./dataset.ts";
export { describeEntry } from "./entry.ts";
export { identify } from "./identify.ts";
export { describeLab, listAlerts } from "./members.ts";
export { describeModel } from "./model.ts";
export { describeStanding, listUnweighed, listUnweighedAbout } from "./publishers.ts";
export type * from "./types.ts";
export { describeState, type Target } from "./work-state.ts";
