/** What the pages tell about models, data sets, labs and entries. */

export { listAbout, tellCompeting } from "./competing.ts";
export { tellDataset } from "./dataset.ts";
export { tellEntry } from "./entry.ts";
export { identify } from "./identify.ts";
export { listAlerts, tellLab } from "./members.ts";
export { tellModel } from "./model.ts";
export type * from "./types.ts";
