/** What the pages tell about models, data sets, labs and entries. */

import type { Finder } from "../search/types.ts";
import type { Entry } from "../verifier/types.ts";
import type { DatasetStory, EntryStory, Identified, LabStory, ModelStory, Told } from "./types.ts";

export type * from "./types.ts";

export declare function identify(finder: Finder, digests: Uint8Array[]): Promise<Identified>;
export declare function tellModel(finder: Finder, digest: Uint8Array): Promise<ModelStory | null>;
export declare function tellDataset(finder: Finder, digest: Uint8Array): Promise<DatasetStory | null>;
export declare function tellLab(finder: Finder, name: string): Promise<LabStory>;
export declare function tellEntry(entry: Entry): EntryStory;
export declare function listAlerts(finder: Finder, most: number): Promise<Told[]>;
