/** The members of our predicates. deploy/tools/pages.py writes this from protocol/glasslog/predicates. */
// biome-ignore-all format: a program writes this file

import type { ValueMap } from "../verifier/types.ts";

export type Digests = Readonly<Record<string, Uint8Array | string>>;

export interface Author { organisation: Organisation;
    roles: ("provider" | "deployer" | "distributor" | "data-provider" | "evaluator" | "auditor" | "regulator")[];
    keys: Key[]; contact?: string; evidence: Resource[]; }
export interface Organisation { name: string; lei?: string; jurisdiction?: string; domain?: string; }
export interface Key { algorithm: string; publicKey: string; digest: Digests;
    use: "blocks" | "signed-statements" | "models" | "disclosure" | "governance"; validFrom: string;
    validUntil?: string; compromisedSince?: string; }
export interface Resource { name?: string; uri?: string; digest?: Digests; mediaType?: string;
    downloadLocation?: string; annotations?: ValueMap; }
export interface Model { name: string; version?: string; format: string; contentRoot?: Commitment;
    reading?: number | bigint; optimizerRoot?: Commitment; tensors?: number | bigint; parameters?: number | bigint;
    files: File[]; manifest?: Resource; digestsReused?: boolean; architecture?: string; tokenizer?: Resource;
    baseModel: Resource[]; baseModelRelation?: "finetune" | "adapter" | "merge" | "quantized" | "distilled";
    recorded: RecordedState[]; operations: Operation[]; derivation?: Derivation; license?: string; description?: string;
    evidence: Resource[]; }
export interface Commitment { digest: Digests; }
export interface File { name: string; bytes: number | bigint; digest: Digests; }
export interface RecordedState { run: Commitment; step: number | bigint; paramsRoot: Commitment; }
export interface Operation {
    name: "tied" | "renamed" | "part" | "adapter" | "cast" | "merged-adapter" | "average" | "moving-average";
    parameters?: ValueMap; repeated: "exact" | "rounding" | "no"; }
export interface Derivation { sources: Commitment[]; recipe?: Commitment; newParameters: number | bigint;
    droppedParameters: number | bigint; checked: "exact" | "rounding" | "recorder" | "no"; }
export interface Dataset { name: string; version?: string; identifier?: string; issuer?: Organisation; contact?: string;
    description?: string; metadata?: Resource; recordsRoot?: Commitment; orderRoot?: Commitment;
    normalForms?: NormalForms; overlap?: OverlapIndex; blinded?: boolean; recordForm?: string; recordContents: string[];
    reading?: number | bigint; records?: number | bigint; bytes?: number | bigint; files: File[]; manifest?: Resource;
    size: SizeBand[];
    sourceCategory: ("public-dataset" | "licensed-private" | "other-private" | "crawled" | "user-data" | "synthetic" | "other")[];
    sources: Resource[]; collected?: Period; issued?: string; previouslyIssued?: string; generationMethod?: string;
    generatedBy: Resource[]; derivedFrom: Resource[]; languages: string[]; originGeography: string[];
    storageGeography: string[]; processingAllowed: string[]; processingExcluded: string[]; license?: string;
    rights: Resource[]; reservation?: Reservation; consent?: Consent;
    personalData?: "none" | "pseudonymised" | "present" | "unknown"; privacyMeasures: string[];
    confidentiality?: string; proprietary: ("copyright" | "patent" | "trademark")[]; intendedUse?: string;
    declaredUnverified: string[]; evidence: Resource[]; }
export interface NormalForms { root: Commitment; version: number | bigint; fields: string[]; }
export interface OverlapIndex { root: Commitment; kept: number | bigint; oneIn: number | bigint; epoch: Commitment;
    answerable?: boolean; urls?: number | bigint; }
export interface SizeBand { modality: "text" | "image" | "audio" | "video" | "tabular" | "other"; band: string;
    exact?: Quantity; }
export interface Period { start: string; end?: string; }
export interface Reservation { reserved: "none-found" | "honoured" | "licensed" | "not-checked"; protocols: string[];
    checked?: string; }
export interface Consent {
    basis: "consent" | "contract" | "legal-obligation" | "legitimate-interest" | "public-domain" | "not-applicable";
    documentation?: Resource; }
export interface Quantity { unit: string; amount: string; }
export interface Rights { kind: "offer" | "agreement" | "policy"; assigner: Organisation; assignee?: Organisation;
    target: Resource[]; permissions: Rule[]; prohibitions: Rule[]; duties: Duty[]; territory: string[]; valid?: Period;
    license?: string; exclusive?: boolean; agreement?: Resource; evidence: Resource[]; }
export interface Rule {
    action: "train" | "finetune" | "distil" | "evaluate" | "infer" | "reproduce" | "distribute" | "derive" | "mine" | "index" | "commercial-use";
    constraints: Constraint[]; duties: Duty[]; }
export interface Duty {
    action: "attribute" | "compensate" | "inform" | "delete" | "share-alike" | "report-usage" | "watermark";
    description?: string; }
export interface Constraint { left: string; operator: "eq" | "neq" | "lt" | "lteq" | "gt" | "gteq"; right: string; }
export interface ApiUsage { agreement: Resource; side: string; counterpart?: Organisation; period: Period;
    volumes: Quantity[]; sketches: Sketch[]; evidence: Resource[]; }
export interface Sketch { method: string; of: string; commitment: Commitment; }
export interface TrainingRun { name: string; buildDefinition: BuildDefinition; operator?: Organisation;
    level: "L0" | "L2"; commits: ("parameters" | "gradients" | "optimizer")[]; initialWeights?: Commitment;
    parent?: Resource; datasets: Resource[]; otherModels: Resource[]; unnamedModels?: number | bigint;
    dataOrder?: Commitment; seeds?: Commitment; environment?: Commitment; environmentFacts?: ValueMap; kit?: Commitment;
    worldSize: number | bigint; plannedSteps?: number | bigint; plannedFlop?: string; segmentSteps?: number | bigint;
    segmentSeconds?: number | bigint; started: string; evidence: Resource[]; }
export interface BuildDefinition { buildType: string; externalParameters: ValueMap; internalParameters?: ValueMap;
    resolvedDependencies: Resource[]; }
export interface TrainingSegment { run: Commitment; number: number | bigint; firstStep: number | bigint;
    lastStep: number | bigint; previousHead: Commitment; head: Commitment; stepsRoot: Commitment;
    paramsRoot?: Commitment; optimizerRoot?: Commitment; checkpoint?: Resource; records: number | bigint;
    skipped: number | bigint; tokens?: string; flop?: string; computeEstimate?: ComputeEstimate; seams: Seam[];
    coverage?: Coverage; consumed?: Consumed; lossCurve: LossPoint[]; rankHeads?: Commitment;
    closed: "continues" | "checkpoint" | "finished" | "aborted"; ended: string; evidence: Resource[]; }
export interface ComputeEstimate { flop: string; method: string; lowerBound: boolean; }
export interface Seam { kind: "resume" | "rollback" | "gap"; step: number | bigint; lost: number | bigint;
    reason?: string; }
export interface Coverage { steps?: number | bigint; committed?: number | bigint; distance?: number | bigint;
    trailing?: number | bigint; frozenReads?: number | bigint; frozenReused?: number | bigint; gaps?: number | bigint;
    unbound?: number | bigint; }
export interface Consumed { root: Commitment; batches: number | bigint; rows: number | bigint; indexed: boolean;
    shuffled?: boolean; }
export interface LossPoint { step: number | bigint; mean?: string; }
export interface EvaluationBar { metric?: string; comparator?: "lt" | "lte" | "gt" | "gte" | "eq"; threshold?: string;
    dataset?: Resource; seed?: string; harness?: Resource; sampleSize?: string; due?: string; note?: string;
    sealed?: SealedBar; evidence: Resource[]; }
export interface SealedBar { commitment: Commitment; openBy: string; }
export interface Evaluation { metric: string; value: string; comparator?: "lt" | "lte" | "gt" | "gte" | "eq";
    threshold?: string; passed?: boolean; sampleSize?: string; uncertainty?: string; dataset: Resource;
    harness: Resource; seed?: string; bar?: Resource; evaluator?: Organisation;
    assuranceLevel: "self-reported" | "reproduced" | "independent" | "witnessed"; anchors: Resource[];
    measured?: string; evidence: Resource[]; }
export interface Release { purl: string; version: string; provider?: Organisation; model: Resource; runs: Resource[];
    evaluations: Resource[]; contentSummary?: Resource; license: string; placed: string; territories: string[];
    access: "weights" | "interface" | "product"; evidence: Resource[]; }
export interface ContentSummary { version: string; provider: Organisation; representative?: Organisation;
    models: string[]; baseModels: Resource[]; placed?: string; size: SizeBand[]; latestData?: string;
    continuous?: boolean; languages: string[]; characteristics?: string; sources: Source[]; reservationMeasures: string;
    illegalContentMeasures: string; other?: string; compute?: string; evidence: Resource[]; }
export interface Source {
    category: "public-dataset" | "licensed-private" | "other-private" | "crawled" | "user-data" | "synthetic" | "other";
    datasets: Resource[]; size: SizeBand[]; description?: string; crawlers: string[]; collected?: Period;
    domains: string[]; domainsListed?: Resource; services: string[]; models: Resource[]; }
export interface Replay { run: Commitment; examiner?: Organisation; beacon: Resource; segments: number | bigint;
    draw?: string; eligible?: number | bigint; sampled: ReplayedSegment[]; batches?: boolean; dataRoots: Commitment[];
    detectionProbability: string; tolerance?: string; outcome: "exact" | "within-tolerance" | "diverged" | "unable";
    environment?: Commitment; sameEnvironment: "same" | "different" | "unknown"; note?: string; evidence: Resource[]; }
export interface ReplayedSegment { segment: Commitment; outcome: "exact" | "within-tolerance" | "diverged" | "unable";
    largestDifference?: string; divergedAt?: number | bigint; reason?: string; }
export interface Finding { suspect: Resource; reference: Resource; access: "weights" | "logits" | "text" | "metadata";
    method: Method; statistic: string; threshold: string; nullCalibration: NullCalibration;
    outcome: "linked" | "not-linked" | "inconclusive"; examiner: Organisation; limitations: string;
    evidence: Resource[]; }
export interface Method { name: string; program?: Resource; parameters?: string; }
export interface NullCalibration { pairs: string; described: string; falsePositiveRate: string; evidence?: Resource; }
export interface Withdrawal { target: Resource;
    reason: "error" | "superseded" | "rights" | "consent-revoked" | "safety" | "order" | "contamination" | "other";
    since: string; supersededBy?: Resource; description?: string; evidence: Resource[]; }
export interface AuditReport { question: string; scope: string; origin: string; genesis: Commitment;
    size: number | bigint; root: Commitment; policy: Commitment; policySource: string;
    ledger: "intact" | "broken" | "unable"; signer: "known" | "unknown" | "unable";
    claims: "consistent" | "inconsistent" | "unable"; world: "not assessed"; rules: RuleResult[]; ruleSet: string;
    software: Resource; report: Resource; examiner: Organisation; finished: string; reply?: Resource;
    evidence: Resource[]; }
export interface RuleResult { rule: string; severity: "critical" | "major" | "minor" | "note";
    result: "pass" | "fail" | "not-applicable" | "unable"; indices: (number | bigint)[]; note?: string; }
export interface CompromiseNotice { key: Commitment;
    use: "blocks" | "votes" | "cosignatures" | "signed-statements" | "network" | "governance" | "disclosure" | "receipts";
    since: string; lastTrustedEntry?: number | bigint;
    cause: "theft" | "leak" | "loss" | "insider" | "algorithm" | "unknown"; successor?: Commitment; incident?: Resource;
    description?: string; evidence: Resource[]; }
export interface Disclosure { to: DisclosedTo; at: string; fields: string[]; file: Commitment; evidence: Resource[]; }
export interface DisclosedTo { name: string; digest: Digests; }
export interface DeclaredReceiptKey { key: string; proof: string; evidence: Resource[]; }
export interface ValidatorRules { times: number | bigint; evidence: Resource[]; }
export interface ImportRecord { format: string; verdict: "declared" | "enclosed-key" | "signed" | "rehashed";
    signers: Commitment[]; unchecked: string[]; statements: Resource[]; runs: ImportedRun[]; evidence: Resource[]; }
export interface ImportedRun { name: string; buildType: string; builder?: string; invocation?: string; started?: string;
    finished?: string; parameters?: ValueMap; metrics?: ValueMap; environment?: ValueMap; withheld: number | bigint; }
export interface Beacon { random: string; after: number | bigint; previous?: Commitment; evidence: Resource[]; }
export interface WatermarkPlan { texts?: Commitment; prompts?: Commitment; inputs?: Commitment; references: Resource[];
    tokenizer?: Commitment; program: Resource; window: number | bigint; layers: number | bigint; weighting: string;
    skipped?: number | bigint; kept?: number | bigint; places?: number | bigint; length?: number | bigint;
    temperature?: string; suspects?: NamedSuspects; probabilities?: Commitment; evidence: Resource[]; }
export interface NamedSuspects { list: Commitment; count: number | bigint; }
export interface WatermarkCommitment { secret: Commitment; plan: Resource; institute?: string;
    use: "text" | "labels" | "dataset"; evidence: Resource[]; }
export interface WatermarkSecret { secret: string; group?: string; evidence: Resource[]; }
export interface GradedFinding { test: "coins" | "imprint" | "overlap" | "draws"; suspect: Resource;
    reference: Resource; access: "weights" | "logits" | "text" | "records"; method: Method;
    outcome: "linked" | "not-linked" | "inconclusive" | "unable" | "pending"; grade: "evidence" | "lead" | "nothing";
    statistic?: string; threshold?: string; log10Bound?: string; tries: Tries[]; share?: Share;
    nullCalibration?: NullCalibration; plan?: Resource; measurement?: Commitment; rules: TestedRule[];
    examiner: Organisation; says: string; doesNotShow: string; evidence: Resource[]; }
export interface Tries { what: string; count: string; note?: string; }
export interface Share { estimate: string; low: string; high: string; confidence: string; asked?: number | bigint;
    found?: number | bigint; }
export interface TestedRule { rule: string; state: "held" | "broken" | "unknown"; note?: string; }
export interface WeightFingerprint { method: string; epoch: string; of: "trained" | "initial";
    dimensions: number | bigint; matrices: MatrixSize[]; leftOut: MatricesLeftOut[]; signs: string;
    evidence: Resource[]; }
export interface MatrixSize { rows: number | bigint; columns: number | bigint; }
export interface MatricesLeftOut { rows: number | bigint; columns: number | bigint; count: number | bigint; }
export interface SearchIndex { size: number | bigint; evidence: Resource[]; }
export interface Admission { status: "active" | "suspended"; quota: Quota; organisation?: Organisation;
    domainChecked?: string; compromisedFrom?: number | bigint; evidence: Resource[]; }
export interface Quota { entriesPerDay: number | bigint; bytesPerDay: number | bigint; }
export interface KeySet { root: string; serial: number | bigint; names: string[]; keys: string[];
    disowned: DisownedKey[]; signature: string; evidence: Resource[]; }
export interface DisownedKey { key: string; fromIndex: number | bigint; }
export interface Envelope { name: string; publisher: Commitment; key: string; seq: number | bigint;
    statement: Commitment; predicateType: string; predicate?: ValueMap; signature: string; evidence: Resource[]; }
export interface Sealed { evidence: Resource[]; }
export interface WeightWatermarkPlan { master: Resource; vocabulary?: Commitment; tokenTable?: string; method: string;
    strength: string; suspects?: NamedSuspects; evidence: Resource[]; }
export interface WeightWatermarkCommitment { secret: Commitment; plan: Resource; institute?: string; use: "weights";
    number: number | bigint; evidence: Resource[]; }
export interface WeightWatermarkDelivery { announcement: Commitment; contentRoot: Commitment; recipient: string;
    evidence: Resource[]; }
export interface WeightWatermarkReceipt { contentRoot: Commitment; evidence: Resource[]; }
export interface WeightWatermarkFinding { test: "weight-watermark"; suspect: Resource; reference: Resource;
    access: "weights" | "logits" | "text" | "records"; method: Method;
    outcome: "linked" | "not-linked" | "inconclusive" | "unable" | "pending"; grade: "evidence" | "lead" | "nothing";
    statistic?: string; threshold?: string; log10Bound?: string; tries: Tries[]; share?: Share;
    nullCalibration?: NullCalibration; plan?: Resource; measurement?: Commitment; rules: TestedRule[];
    examiner: Organisation; says: string; doesNotShow: string; vocabulary?: Commitment; source?: SuspectSource;
    copy?: MarkedCopy; evidence: Resource[]; }
export interface SuspectSource { description: string; independent: boolean; }
export interface MarkedCopy { owner: string; number: number | bigint; announced: number | bigint;
    delivered?: number | bigint; }
export interface Pin { name: string; source: string; commit?: string; revision?: string; include: string[];
    format: string; contentRoot?: Commitment; reading?: number | bigint; tensors?: number | bigint;
    parameters?: number | bigint; files: File[]; manifest?: Resource; fingerprint?: WeightFingerprint;
    cardLicense?: string; cardBaseModels: Resource[];
    cardBaseModelRelation?: "finetune" | "adapter" | "merge" | "quantized"; similar: SimilarModel[];
    overrides?: Resource; description?: string; evidence: Resource[]; }
export interface SimilarModel { name: string; contentRoot: Commitment; matching: number | bigint;
    compared: number | bigint; }
export interface Withholding { action: "withhold" | "confirm" | "lift"; reference?: string; index: number | bigint;
    stub: Commitment; statement: Commitment; length: number | bigint; type?: string; digests: Commitment[];
    publisher?: Commitment; innerType?: string; evidence: Resource[]; }

/** By what follows `urn:glasslog:predicate:` in their type. */
export interface Predicates { "author:v1": Author; "model:v1": Model; "dataset:v1": Dataset; "rights:v1": Rights;
    "api-usage:v1": ApiUsage; "training-run:v1": TrainingRun; "training-segment:v1": TrainingSegment;
    "evaluation-bar:v1": EvaluationBar; "evaluation:v1": Evaluation; "release:v1": Release;
    "content-summary:v1": ContentSummary; "replay:v1": Replay; "finding:v1": Finding; "withdrawal:v1": Withdrawal;
    "audit-report:v1": AuditReport; "compromise-notice:v1": CompromiseNotice; "disclosure:v1": Disclosure;
    "receipt-key:v1": DeclaredReceiptKey; "validator-rules:v1": ValidatorRules; "import-record:v1": ImportRecord;
    "beacon:v1": Beacon; "coins-plan:v1": WatermarkPlan; "coins:v1": WatermarkCommitment;
    "coins-secret:v1": WatermarkSecret; "finding:v2": GradedFinding; "imprint:v1": WeightFingerprint;
    "search-index:v1": SearchIndex; "publisher:v1": Admission; "publisher-keys:v1": KeySet; "relayed:v1": Envelope;
    "sealed:v1": Sealed; "weight-watermark-plan:v1": WeightWatermarkPlan;
    "weight-watermark:v1": WeightWatermarkCommitment; "weight-watermark-delivery:v1": WeightWatermarkDelivery;
    "weight-watermark-receipt:v1": WeightWatermarkReceipt; "weight-watermark-finding:v1": WeightWatermarkFinding;
    "pin:v1": Pin; "withholding:v1": Withholding; }

/** Records whose members have to go together. */
export interface Conditioned { Resource: Resource; Period: Period; EvaluationBar: EvaluationBar; KeySet: KeySet; }

/** Texts of which a pattern cannot say all. */
export type Judged =
  | "a date (RFC 3339 full-date)"
  | "a legal entity identifier with its check digits (ISO 17442)"
  | "a publisher name, label@sponsor"
  | "a time in UTC to the second (RFC 3339)";

export const LIST_ITEMS_MAX = 4096;

export const RECORD_OF: Record<keyof Predicates, string> = { "author:v1": "Author", "model:v1": "Model",
    "dataset:v1": "Dataset", "rights:v1": "Rights", "api-usage:v1": "ApiUsage", "training-run:v1": "TrainingRun",
    "training-segment:v1": "TrainingSegment", "evaluation-bar:v1": "EvaluationBar", "evaluation:v1": "Evaluation",
    "release:v1": "Release", "content-summary:v1": "ContentSummary", "replay:v1": "Replay", "finding:v1": "Finding",
    "withdrawal:v1": "Withdrawal", "audit-report:v1": "AuditReport", "compromise-notice:v1": "CompromiseNotice",
    "disclosure:v1": "Disclosure", "receipt-key:v1": "DeclaredReceiptKey", "validator-rules:v1": "ValidatorRules",
    "import-record:v1": "ImportRecord", "beacon:v1": "Beacon", "coins-plan:v1": "WatermarkPlan",
    "coins:v1": "WatermarkCommitment", "coins-secret:v1": "WatermarkSecret", "finding:v2": "GradedFinding",
    "imprint:v1": "WeightFingerprint", "search-index:v1": "SearchIndex", "publisher:v1": "Admission",
    "publisher-keys:v1": "KeySet", "relayed:v1": "Envelope", "sealed:v1": "Sealed",
    "weight-watermark-plan:v1": "WeightWatermarkPlan", "weight-watermark:v1": "WeightWatermarkCommitment",
    "weight-watermark-delivery:v1": "WeightWatermarkDelivery", "weight-watermark-receipt:v1": "WeightWatermarkReceipt",
    "weight-watermark-finding:v1": "WeightWatermarkFinding", "pin:v1": "Pin", "withholding:v1": "Withholding", };

export const TEXTS: [most: number, pattern?: RegExp, judged?: Judged][] = [
  [2000, /^(?:[A-Za-z][A-Za-z0-9+.-]*:[!-~]+)$/],
  [255],
  [20, /^(?:[0-9A-Z]{18}[0-9]{2})$/, "a legal entity identifier with its check digits (ISO 17442)"],
  [8, /^(?:[A-Z]{2,8})$/],
  [253, /^(?:([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{0,61}[a-z0-9])$/],
  [60000, /^(?:([A-Za-z0-9+/]{64})*([A-Za-z0-9+/]{4}){0,15}([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?)$/],
  [20, /^(?:[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]Z)$/, "a time in UTC to the second (RFC 3339)"],
  [500, /^(?:[A-Za-z0-9.+:() -]+)$/],
  [2000],
  [1000],
  [10, /^(?:[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01]))$/, "a date (RFC 3339 full-date)"],
  [35, /^(?:[a-z]{2,3}(-[A-Za-z0-9]{1,8})*)$/],
  [80, /^(?:-?(0|[1-9][0-9]{0,40})(\.[0-9]{1,36})?)$/],
  [41, /^(?:0|[1-9][0-9]{0,40})$/],
  [1000, /^(?:pkg:[a-z][a-z0-9.+-]*\/[!-~]+)$/],
  [44, /^(?:[A-Za-z0-9+/]{43}=)$/],
  [44, /^(?:[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=)$/],
  [127, /^(?:[a-z0-9.-]+@[a-z0-9.-]+)$/, "a publisher name, label@sponsor"],
  [88, /^(?:[A-Za-z0-9+/]{85}[AQgw]==)$/],
  [40, /^(?:[0-9a-f]{40})$/],
];

/**
 * A member's form begins with `!` (needed) or `?`, then `*` for a list, and ends with its kind: a record's name,
 * `$` and a place in TEXTS, `#` and the least integer, `=` and words, or `flag`, `digests`, `object`.
 */
export const FORMS: Record<string, Record<string, string>> = {
  Author: { organisation: "!Organisation",
    roles: "!*=provider|deployer|distributor|data-provider|evaluator|auditor|regulator", keys: "!*Key", contact: "?$0",
    evidence: "?*Resource", },
  Organisation: { name: "!$1", lei: "?$2", jurisdiction: "?$3", domain: "?$4", },
  Key: { algorithm: "!$1", publicKey: "!$5", digest: "!digests",
    use: "!=blocks|signed-statements|models|disclosure|governance", validFrom: "!$6", validUntil: "?$6",
    compromisedSince: "?$6", },
  Resource: { name: "?$1", uri: "?$0", digest: "?digests", mediaType: "?$1", downloadLocation: "?$0",
    annotations: "?object", },
  Model: { name: "!$1", version: "?$1", format: "!$1", contentRoot: "?Commitment", reading: "?#0",
    optimizerRoot: "?Commitment", tensors: "?#0", parameters: "?#0", files: "?*File", manifest: "?Resource",
    digestsReused: "?flag", architecture: "?$1", tokenizer: "?Resource", baseModel: "?*Resource",
    baseModelRelation: "?=finetune|adapter|merge|quantized|distilled", recorded: "?*RecordedState",
    operations: "?*Operation", derivation: "?Derivation", license: "?$7", description: "?$8", evidence: "?*Resource", },
  Commitment: { digest: "!digests", },
  File: { name: "!$9", bytes: "!#0", digest: "!digests", },
  RecordedState: { run: "!Commitment", step: "!#0", paramsRoot: "!Commitment", },
  Operation: { name: "!=tied|renamed|part|adapter|cast|merged-adapter|average|moving-average", parameters: "?object",
    repeated: "!=exact|rounding|no", },
  Derivation: { sources: "!*Commitment", recipe: "?Commitment", newParameters: "!#0", droppedParameters: "!#0",
    checked: "!=exact|rounding|recorder|no", },
  Dataset: { name: "!$1", version: "?$1", identifier: "?$0", issuer: "?Organisation", contact: "?$0",
    description: "?$8", metadata: "?Resource", recordsRoot: "?Commitment", orderRoot: "?Commitment",
    normalForms: "?NormalForms", overlap: "?OverlapIndex", blinded: "?flag", recordForm: "?$1", recordContents: "?*$1",
    reading: "?#0", records: "?#0", bytes: "?#0", files: "?*File", manifest: "?Resource", size: "?*SizeBand",
    sourceCategory: "!*=public-dataset|licensed-private|other-private|crawled|user-data|synthetic|other",
    sources: "?*Resource", collected: "?Period", issued: "?$10", previouslyIssued: "?$10", generationMethod: "?$8",
    generatedBy: "?*Resource", derivedFrom: "?*Resource", languages: "?*$11", originGeography: "?*$3",
    storageGeography: "?*$3", processingAllowed: "?*$3", processingExcluded: "?*$3", license: "?$7",
    rights: "?*Resource", reservation: "?Reservation", consent: "?Consent",
    personalData: "?=none|pseudonymised|present|unknown", privacyMeasures: "?*$1", confidentiality: "?$1",
    proprietary: "?*=copyright|patent|trademark", intendedUse: "?$8", declaredUnverified: "?*$1",
    evidence: "?*Resource", },
  NormalForms: { root: "!Commitment", version: "!#0", fields: "?*$1", },
  OverlapIndex: { root: "!Commitment", kept: "!#0", oneIn: "!#0", epoch: "!Commitment", answerable: "?flag",
    urls: "?#0", },
  SizeBand: { modality: "!=text|image|audio|video|tabular|other", band: "!$1", exact: "?Quantity", },
  Period: { start: "!$10", end: "?$10", },
  Reservation: { reserved: "!=none-found|honoured|licensed|not-checked", protocols: "?*$1", checked: "?$10", },
  Consent: { basis: "!=consent|contract|legal-obligation|legitimate-interest|public-domain|not-applicable",
    documentation: "?Resource", },
  Quantity: { unit: "!$1", amount: "!$12", },
  Rights: { kind: "!=offer|agreement|policy", assigner: "!Organisation", assignee: "?Organisation",
    target: "!*Resource", permissions: "?*Rule", prohibitions: "?*Rule", duties: "?*Duty", territory: "?*$3",
    valid: "?Period", license: "?$7", exclusive: "?flag", agreement: "?Resource", evidence: "?*Resource", },
  Rule: { action: "!=train|finetune|distil|evaluate|infer|reproduce|distribute|derive|mine|index|commercial-use",
    constraints: "?*Constraint", duties: "?*Duty", },
  Duty: { action: "!=attribute|compensate|inform|delete|share-alike|report-usage|watermark", description: "?$8", },
  Constraint: { left: "!$1", operator: "!=eq|neq|lt|lteq|gt|gteq", right: "!$12", },
  ApiUsage: { agreement: "!Resource", side: "!$1", counterpart: "?Organisation", period: "!Period",
    volumes: "!*Quantity", sketches: "?*Sketch", evidence: "?*Resource", },
  Sketch: { method: "!$1", of: "!$1", commitment: "!Commitment", },
  TrainingRun: { name: "!$1", buildDefinition: "!BuildDefinition", operator: "?Organisation", level: "!=L0|L2",
    commits: "?*=parameters|gradients|optimizer", initialWeights: "?Commitment", parent: "?Resource",
    datasets: "?*Resource", otherModels: "?*Resource", unnamedModels: "?#0", dataOrder: "?Commitment",
    seeds: "?Commitment", environment: "?Commitment", environmentFacts: "?object", kit: "?Commitment", worldSize: "!#0",
    plannedSteps: "?#0", plannedFlop: "?$13", segmentSteps: "?#0", segmentSeconds: "?#0", started: "!$6",
    evidence: "?*Resource", },
  BuildDefinition: { buildType: "!$0", externalParameters: "!object", internalParameters: "?object",
    resolvedDependencies: "?*Resource", },
  TrainingSegment: { run: "!Commitment", number: "!#0", firstStep: "!#0", lastStep: "!#0", previousHead: "!Commitment",
    head: "!Commitment", stepsRoot: "!Commitment", paramsRoot: "?Commitment", optimizerRoot: "?Commitment",
    checkpoint: "?Resource", records: "!#0", skipped: "!#0", tokens: "?$13", flop: "?$13",
    computeEstimate: "?ComputeEstimate", seams: "?*Seam", coverage: "?Coverage", consumed: "?Consumed",
    lossCurve: "?*LossPoint", rankHeads: "?Commitment", closed: "!=continues|checkpoint|finished|aborted", ended: "!$6",
    evidence: "?*Resource", },
  ComputeEstimate: { flop: "!$13", method: "!$1", lowerBound: "!flag", },
  Seam: { kind: "!=resume|rollback|gap", step: "!#0", lost: "!#0", reason: "?$8", },
  Coverage: { steps: "?#0", committed: "?#0", distance: "?#0", trailing: "?#0", frozenReads: "?#0", frozenReused: "?#0",
    gaps: "?#0", unbound: "?#0", },
  Consumed: { root: "!Commitment", batches: "!#0", rows: "!#0", indexed: "!flag", shuffled: "?flag", },
  LossPoint: { step: "!#0", mean: "?$12", },
  EvaluationBar: { metric: "?$1", comparator: "?=lt|lte|gt|gte|eq", threshold: "?$12", dataset: "?Resource",
    seed: "?$13", harness: "?Resource", sampleSize: "?$13", due: "?$10", note: "?$8", sealed: "?SealedBar",
    evidence: "?*Resource", },
  SealedBar: { commitment: "!Commitment", openBy: "!$10", },
  Evaluation: { metric: "!$1", value: "!$12", comparator: "?=lt|lte|gt|gte|eq", threshold: "?$12", passed: "?flag",
    sampleSize: "?$13", uncertainty: "?$12", dataset: "!Resource", harness: "!Resource", seed: "?$13", bar: "?Resource",
    evaluator: "?Organisation", assuranceLevel: "!=self-reported|reproduced|independent|witnessed",
    anchors: "?*Resource", measured: "?$6", evidence: "?*Resource", },
  Release: { purl: "!$14", version: "!$1", provider: "?Organisation", model: "!Resource", runs: "?*Resource",
    evaluations: "?*Resource", contentSummary: "?Resource", license: "!$7", placed: "!$10", territories: "?*$3",
    access: "!=weights|interface|product", evidence: "?*Resource", },
  ContentSummary: { version: "!$1", provider: "!Organisation", representative: "?Organisation", models: "!*$1",
    baseModels: "?*Resource", placed: "?$10", size: "!*SizeBand", latestData: "?$10", continuous: "?flag",
    languages: "?*$11", characteristics: "?$8", sources: "!*Source", reservationMeasures: "!$8",
    illegalContentMeasures: "!$8", other: "?$8", compute: "?$13", evidence: "?*Resource", },
  Source: { category: "!=public-dataset|licensed-private|other-private|crawled|user-data|synthetic|other",
    datasets: "?*Resource", size: "?*SizeBand", description: "?$8", crawlers: "?*$1", collected: "?Period",
    domains: "?*$4", domainsListed: "?Resource", services: "?*$1", models: "?*Resource", },
  Replay: { run: "!Commitment", examiner: "?Organisation", beacon: "!Resource", segments: "!#0", draw: "?$1",
    eligible: "?#0", sampled: "!*ReplayedSegment", batches: "?flag", dataRoots: "?*Commitment",
    detectionProbability: "!$12", tolerance: "?$12", outcome: "!=exact|within-tolerance|diverged|unable",
    environment: "?Commitment", sameEnvironment: "!=same|different|unknown", note: "?$8", evidence: "?*Resource", },
  ReplayedSegment: { segment: "!Commitment", outcome: "!=exact|within-tolerance|diverged|unable",
    largestDifference: "?$12", divergedAt: "?#0", reason: "?$8", },
  Finding: { suspect: "!Resource", reference: "!Resource", access: "!=weights|logits|text|metadata", method: "!Method",
    statistic: "!$12", threshold: "!$12", nullCalibration: "!NullCalibration",
    outcome: "!=linked|not-linked|inconclusive", examiner: "!Organisation", limitations: "!$8", evidence: "?*Resource",
    },
  Method: { name: "!$8", program: "?Resource", parameters: "?$8", },
  NullCalibration: { pairs: "!$13", described: "!$8", falsePositiveRate: "!$12", evidence: "?Resource", },
  Withdrawal: { target: "!Resource",
    reason: "!=error|superseded|rights|consent-revoked|safety|order|contamination|other", since: "!$10",
    supersededBy: "?Resource", description: "?$8", evidence: "?*Resource", },
  AuditReport: { question: "!$8", scope: "!$8", origin: "!$1", genesis: "!Commitment", size: "!#0", root: "!Commitment",
    policy: "!Commitment", policySource: "!$8", ledger: "!=intact|broken|unable", signer: "!=known|unknown|unable",
    claims: "!=consistent|inconsistent|unable", world: "!=not assessed", rules: "?*RuleResult", ruleSet: "!$1",
    software: "!Resource", report: "!Resource", examiner: "!Organisation", finished: "!$6", reply: "?Resource",
    evidence: "?*Resource", },
  RuleResult: { rule: "!$1", severity: "!=critical|major|minor|note", result: "!=pass|fail|not-applicable|unable",
    indices: "?*#0", note: "?$8", },
  CompromiseNotice: { key: "!Commitment",
    use: "!=blocks|votes|cosignatures|signed-statements|network|governance|disclosure|receipts", since: "!$6",
    lastTrustedEntry: "?#0", cause: "!=theft|leak|loss|insider|algorithm|unknown", successor: "?Commitment",
    incident: "?Resource", description: "?$8", evidence: "?*Resource", },
  Disclosure: { to: "!DisclosedTo", at: "!$6", fields: "?*$8", file: "!Commitment", evidence: "?*Resource", },
  DisclosedTo: { name: "!$1", digest: "!digests", },
  DeclaredReceiptKey: { key: "!$5", proof: "!$5", evidence: "?*Resource", },
  ValidatorRules: { times: "!#1", evidence: "?*Resource", },
  ImportRecord: { format: "!$1", verdict: "!=declared|enclosed-key|signed|rehashed", signers: "?*Commitment",
    unchecked: "?*$8", statements: "?*Resource", runs: "?*ImportedRun", evidence: "?*Resource", },
  ImportedRun: { name: "!$1", buildType: "!$0", builder: "?$0", invocation: "?$1", started: "?$6", finished: "?$6",
    parameters: "?object", metrics: "?object", environment: "?object", withheld: "!#0", },
  Beacon: { random: "!$15", after: "!#0", previous: "?Commitment", evidence: "?*Resource", },
  WatermarkPlan: { texts: "?Commitment", prompts: "?Commitment", inputs: "?Commitment", references: "?*Resource",
    tokenizer: "?Commitment", program: "!Resource", window: "!#0", layers: "!#0", weighting: "!$1", skipped: "?#0",
    kept: "?#0", places: "?#0", length: "?#0", temperature: "?$12", suspects: "?NamedSuspects",
    probabilities: "?Commitment", evidence: "?*Resource", },
  NamedSuspects: { list: "!Commitment", count: "!#0", },
  WatermarkCommitment: { secret: "!Commitment", plan: "!Resource", institute: "?$1", use: "!=text|labels|dataset",
    evidence: "?*Resource", },
  WatermarkSecret: { secret: "!$15", group: "?$1", evidence: "?*Resource", },
  GradedFinding: { test: "!=coins|imprint|overlap|draws", suspect: "!Resource", reference: "!Resource",
    access: "!=weights|logits|text|records", method: "!Method",
    outcome: "!=linked|not-linked|inconclusive|unable|pending", grade: "!=evidence|lead|nothing", statistic: "?$12",
    threshold: "?$12", log10Bound: "?$12", tries: "?*Tries", share: "?Share", nullCalibration: "?NullCalibration",
    plan: "?Resource", measurement: "?Commitment", rules: "?*TestedRule", examiner: "!Organisation", says: "!$8",
    doesNotShow: "!$8", evidence: "?*Resource", },
  Tries: { what: "!$1", count: "!$13", note: "?$8", },
  Share: { estimate: "!$12", low: "!$12", high: "!$12", confidence: "!$12", asked: "?#0", found: "?#0", },
  TestedRule: { rule: "!$1", state: "!=held|broken|unknown", note: "?$8", },
  WeightFingerprint: { method: "!$1", epoch: "!$1", of: "!=trained|initial", dimensions: "!#0",
    matrices: "!*MatrixSize", leftOut: "?*MatricesLeftOut", signs: "!$5", evidence: "?*Resource", },
  MatrixSize: { rows: "!#0", columns: "!#0", },
  MatricesLeftOut: { rows: "!#0", columns: "!#0", count: "!#0", },
  SearchIndex: { size: "!#0", evidence: "?*Resource", },
  Admission: { status: "!=active|suspended", quota: "!Quota", organisation: "?Organisation", domainChecked: "?$10",
    compromisedFrom: "?#0", evidence: "?*Resource", },
  Quota: { entriesPerDay: "!#0", bytesPerDay: "!#0", },
  KeySet: { root: "!$16", serial: "!#0", names: "!*$17", keys: "?*$16", disowned: "?*DisownedKey", signature: "!$18",
    evidence: "?*Resource", },
  DisownedKey: { key: "!$16", fromIndex: "!#0", },
  Envelope: { name: "!$17", publisher: "!Commitment", key: "!$16", seq: "!#0", statement: "!Commitment",
    predicateType: "!$0", predicate: "?object", signature: "!$18", evidence: "?*Resource", },
  Sealed: { evidence: "?*Resource", },
  WeightWatermarkPlan: { master: "!Resource", vocabulary: "?Commitment", tokenTable: "?$1", method: "!$1",
    strength: "!$12", suspects: "?NamedSuspects", evidence: "?*Resource", },
  WeightWatermarkCommitment: { secret: "!Commitment", plan: "!Resource", institute: "?$1", use: "!=weights",
    number: "!#0", evidence: "?*Resource", },
  WeightWatermarkDelivery: { announcement: "!Commitment", contentRoot: "!Commitment", recipient: "!$1",
    evidence: "?*Resource", },
  WeightWatermarkReceipt: { contentRoot: "!Commitment", evidence: "?*Resource", },
  WeightWatermarkFinding: { test: "!=weight-watermark", suspect: "!Resource", reference: "!Resource",
    access: "!=weights|logits|text|records", method: "!Method",
    outcome: "!=linked|not-linked|inconclusive|unable|pending", grade: "!=evidence|lead|nothing", statistic: "?$12",
    threshold: "?$12", log10Bound: "?$12", tries: "?*Tries", share: "?Share", nullCalibration: "?NullCalibration",
    plan: "?Resource", measurement: "?Commitment", rules: "?*TestedRule", examiner: "!Organisation", says: "!$8",
    doesNotShow: "!$8", vocabulary: "?Commitment", source: "?SuspectSource", copy: "?MarkedCopy",
    evidence: "?*Resource", },
  SuspectSource: { description: "!$8", independent: "!flag", },
  MarkedCopy: { owner: "!$1", number: "!#0", announced: "!#0", delivered: "?#0", },
  Pin: { name: "!$1", source: "!$0", commit: "?$19", revision: "?$1", include: "?*$8", format: "!$1",
    contentRoot: "?Commitment", reading: "?#0", tensors: "?#0", parameters: "?#0", files: "?*File",
    manifest: "?Resource", fingerprint: "?WeightFingerprint", cardLicense: "?$7", cardBaseModels: "?*Resource",
    cardBaseModelRelation: "?=finetune|adapter|merge|quantized", similar: "?*SimilarModel", overrides: "?Resource",
    description: "?$8", evidence: "?*Resource", },
  SimilarModel: { name: "!$1", contentRoot: "!Commitment", matching: "!#0", compared: "!#0", },
  Withholding: { action: "!=withhold|confirm|lift", reference: "?$1", index: "!#0", stub: "!Commitment",
    statement: "!Commitment", length: "!#0", type: "?$0", digests: "?*Commitment", publisher: "?Commitment",
    innerType: "?$0", evidence: "?*Resource", },
};
