# The source of the HTTP API's description. `deploy/tools/pages.py` expands it into openapi.json, which nodes serve, and into
# the tables of specs/reference/http-api.md. `x-listeners` names the listeners that serve an operation.
x-parts:  # anchors only; left out of openapi.json
  - &node [private]
  - &probe [private, probe]
  - &reader [private, public]
  - &all [private, public, probe]
  - &problem {application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}}
  - &concise {application/concise-problem-details+cbor: {}}
  - &bytes {schema: {type: string, format: binary}}
  - &text {text/plain: {schema: {type: string}}}
  - &count {type: integer, minimum: 0}
  - &count_or_null {type: [integer, "null"], minimum: 0}
  - &number {type: integer, format: int64, minimum: 0, maximum: 9223372036854775807}
  - &digest {type: string, pattern: "^[0-9a-f]{64}$"}
  - &code {type: string, pattern: "^[A-Z0-9]+-[0-9]+$", description: A stable error code.}
  - &retry {Retry-After: {description: Seconds to wait., schema: {type: integer}}}
  - &location {Location: {description: A path on this server., required: true, schema: {type: string}}}
  - &etag {ETag: {description: "The value for `If-None-Match`.", required: true, schema: {type: string}}}
  - &if_none_match {$ref: "#/components/parameters/IfNoneMatch"}
  - &always
    "400": {$ref: "#/components/responses/BadRequest"}
    "431": {$ref: "#/components/responses/HeadTooLarge"}
    "500": {$ref: "#/components/responses/Bug"}
    "503": {$ref: "#/components/responses/Unavailable"}
  - &lookup {<<: *always, "404": {$ref: "#/components/responses/NotFound"}}
  - &cached {<<: *always, "304": {$ref: "#/components/responses/NotModified"}}
  - &file {<<: [*lookup, *cached]}
  - &guarded
    <<: *always
    "401": {$ref: "#/components/responses/Unauthorized"}
    "403": {$ref: "#/components/responses/Forbidden"}
    "429": {$ref: "#/components/responses/TooManyRequests"}
  - &upload
    "408": {description: "The body arrived too slowly (`HTTP-12`).", content: *problem}
    "413": {description: "The body is too large (`HTTP-04`), or an item exceeds the author's quota (`SUBMIT-05`).", content: *problem}
  - &epoch_responses
    <<: *guarded
    "200": {description: The progress of closing the epoch., content: {application/json: {schema: {$ref: "#/components/schemas/EpochProgress"}}}}
    "409": {description: "The node refuses, or an earlier request has failed since.", headers: *retry, content: *problem}
  - &epoch {tags: [Reconfiguration], x-listeners: *node, security: [{token: [epoch]}], responses: *epoch_responses}
  - &scitt_error {$ref: "#/components/responses/ScittError"}
  - &scitt
    "400": {$ref: "#/components/responses/ScittOrHttpError"}
    "431": {$ref: "#/components/responses/HeadTooLarge"}
    "429": *scitt_error
    "500": *scitt_error
    "501": {$ref: "#/components/responses/NoReceiptKey"}
    "503": {$ref: "#/components/responses/ScittOrHttpError"}
  - &pending {description: "The entry is not published yet: ask at `Location`.", headers: {<<: [*location, *retry]}, content: {application/cose: *bytes}}
  - &receipt
    tags: [SCITT]
    x-listeners: *reader
    parameters:
      - name: id
        in: path
        required: true
        description: "A log index, or the leaf's SHA-256 in hexadecimal or as in a `Location` header."
        schema: {type: string, pattern: '^(0|[1-9][0-9]{0,18}|[0-9a-f]{64}|[0-9]{1,39}\.[0-9]{1,39})$'}
        example: "18"
      - &size {name: size, in: query, description: "An earlier tree size to sign. Default: the published size.", schema: *number}
    responses:
      <<: *scitt
      "200": {description: A COSE_Sign1 message., headers: *location, content: {application/cose: *bytes}}
      "204": {description: "In place of 302, with `http.scitt_draft = 11`.", headers: {<<: [*location, *retry]}}
      "302": *pending
      "404": *scitt_error
      "410": *scitt_error
      "451": *scitt_error
  - &index {name: index, in: path, required: true, description: "A log index, from 0.", schema: *number, example: 18}
  - &submission {name: submission, in: path, required: true, description: The submission's name., schema: {type: string, minLength: 1}, example: http-example}
  - &version {name: version, in: query, description: "The proof bundle's version; 2 also proves the date.", schema: {type: integer, enum: [1, 2], default: 1}}
  - &as_is {name: as_is, in: query, description: Skips the pre-submission check for secrets and typos. The log is permanent., schema: {type: boolean, default: false}}
  - &waive
    name: waive
    in: query
    description: Findings of the pre-submission check to ignore.
    explode: false
    schema: {type: array, minItems: 1, maxItems: 500, items: {type: string, pattern: "^[0-9a-f]{12}$"}}
  - &withheld {"451": {$ref: "#/components/responses/Withheld"}}
  - &bundle
    <<: [*lookup, *withheld]
    "200": {description: The proof bundle., content: {application/vnd.glasslog.bundle+cbor: *bytes}}
    "409": {description: "The entry is not published yet (`HTTP-14`).", headers: *retry, content: *problem}
    "422": {description: This kind of leaf has no proof bundle., content: *problem}
  - &log {tags: [Log], x-listeners: *reader, parameters: [*if_none_match]}
  - &checkpoint {<<: *file, "200": {description: A signed checkpoint (C2SP tlog-checkpoint)., headers: *etag, content: *text}}
  - &binary {<<: *file, "200": {description: The file., headers: *etag, content: {application/octet-stream: *bytes}}}
  - &tile
    <<: *log
    description: "Immutable, except for `withheld/`, which replaces `entries/` for a bundle with stubs. An entry bundle may be gzipped if `Accept-Encoding` asks for it."
    parameters:
      - name: path
        in: path
        required: true
        description: A path of C2SP tlog-tiles. Its slashes may be percent-encoded.
        schema: {type: string, pattern: '^([0-9]{1,2}|entries|withheld)/(x[0-9]{3}/)*[0-9]{3}(\.p/[0-9]{1,3})?$'}
        example: entries/000.p/4
      - *if_none_match
    responses: {<<: [*binary, *withheld]}
  - &ended
    <<: *log
    parameters: [{name: epoch, in: path, required: true, description: An epoch that has ended., schema: *number, example: 1}, *if_none_match]
    responses: {<<: *file, "200": {description: The file., headers: *etag, content: {application/cbor: *bytes}}}
  - &page
    <<: *log
    tags: [Explorer]
    responses: {<<: *cached, "200": {description: The page., headers: *etag, content: {text/html: {schema: {type: string}}}}}
  - &relay {tags: [Publishers], x-listeners: *reader}
  - &relay_read
    <<: *lookup
    "403": {$ref: "#/components/responses/Forbidden"}
    "429": {$ref: "#/components/responses/TooManyRequests"}
  - &statement {$ref: "#/components/schemas/Statement"}
  - &statements {schema: {oneOf: [*statement, {type: array, minItems: 1, maxItems: 65536, items: *statement}]}}
  - &role {type: string, enum: [validator, author, observer, none], description: "`none` for a future or former member."}
  - &causes {type: array, items: {$ref: "#/components/schemas/Cause"}, description: "The node's problems, the most severe first."}
  - &standings [votes, drains, closed, lost]

openapi: 3.1.0
info:
  title: glasslog HTTP API
  version: "1"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: >-
    Submit attestations to a glasslog node, and read its transparency log. Each listener describes only what it serves.
    Every GET operation also answers HEAD, and other methods return 405. Later releases may add fields to responses.
tags:
  - {name: Submissions, description: "Submit attestations, and follow them until they are published."}
  - {name: Publishers, description: "Admit publishers, and relay what they sign. Without `http.relay`, these return 404 (`RELAY-01`)."}
  - {name: Monitoring, description: "A process's health, status and description."}
  - {name: Reconfiguration, description: "End an epoch. `glasslog network change` calls these."}
  - {name: Log, description: Read the log up to the published checkpoint. Cross-origin reads are allowed.}
  - {name: Explorer, description: The web explorer and its files.}
  - {name: SCITT, description: The SCITT reference API (SCRAPI).}

paths:
  /v1/submissions:
    post:
      operationId: submit
      summary: Submit a batch of attestations
      description: The node accepts all items or none, and signs them as its member.
      tags: [Submissions]
      x-listeners: *node
      security: [{token: [submit]}]
      parameters:
        - name: Idempotency-Key
          in: header
          description: "Names the submission and makes retries safe. 1 to 64 characters of `A-Za-z0-9._~-`, not only digits. Double quotes around the key are ignored. Default: a random name."
          schema: {type: string, pattern: "^[0-9]*[A-Za-z._~-][A-Za-z0-9._~-]*$", maxLength: 64}
        - *waive
        - *as_is
      requestBody:
        required: true
        description: Up to 65,536 items, uncompressed.
        content:
          application/json: *statements
          application/vnd.in-toto+json: *statements
          application/x-ndjson: *bytes
          application/jsonl: *bytes
          application/cbor: *bytes
          application/cbor-seq: *bytes
          application/cose: *bytes
          application/vnd.glasslog.sealed+cbor: *bytes
      responses:
        <<: [*guarded, *upload]
        "202":
          description: "The batch is on disk; `Location` is its progress route."
          headers: *location
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "409": {description: "The key was used with a different body (`SUBMIT-09`).", content: *problem}
        "415": {description: "The media type or encoding is unsupported (`HTTP-05`).", content: *problem}
        "422": {description: An item is invalid or failed the pre-submission check., content: *problem}
        "507": {description: "The disk is full (`SUBMIT-03`).", content: *problem}
  /v1/submissions/{submission}:
    get:
      operationId: getSubmission
      summary: Get a submission's progress
      tags: [Submissions]
      x-listeners: *node
      parameters:
        - *submission
        - &wait {name: wait, in: query, description: "Waits for this state. A timeout also returns 200, so check `state`.", schema: {$ref: "#/components/schemas/Stage"}}
        - &timeout {name: timeout, in: query, description: "Seconds to wait, capped by `http.wait_timeout_ms_max`.", schema: {<<: *count, maximum: 999999, default: 30}}
      responses: &progress
        <<: *lookup
        "200": {description: The progress., content: {application/json: {schema: {$ref: "#/components/schemas/Submission"}}}}
        "410": {description: "Only with `wait`: some items are rejected (`SUBMIT-12`).", content: *problem}
  /v1/submissions/{submission}/bundles/{position}:
    get:
      operationId: getSubmissionBundle
      summary: Get the proof bundle of a submitted item
      tags: [Submissions]
      x-listeners: *node
      parameters: [*submission, {name: position, in: path, required: true, description: "The item's position in the batch, from 0.", schema: *number, example: 0}, *version]
      responses: {<<: *bundle, "410": {description: "The item is rejected (`SUBMIT-12`).", content: *problem}}
  /v1/relay:
    get:
      <<: *relay
      operationId: getRelay
      summary: Get the sponsor's name and network
      responses: {<<: *relay_read, "200": {description: The sponsor., content: {application/json: {schema: {$ref: "#/components/schemas/Relay"}}}}}
    post:
      <<: *relay
      operationId: relay
      summary: Relay a publisher's envelopes or key set
      description: >-
        The signatures authenticate the request, so the public listener needs no token. All items are accepted or none,
        and a retry is safe. The pre-submission check applies to the attestations inside the envelopes.
      security: [{token: [relay]}, {}]
      parameters: [*waive, *as_is]
      requestBody:
        required: true
        description: Up to 1,000 consecutive envelopes of one name and key, or one key set; at most 1 MiB.
        content: {application/json: *statements, application/x-ndjson: *bytes, application/cbor: *bytes, application/cbor-seq: *bytes}
      responses:
        <<: [*guarded, *upload, *lookup]
        "202":
          description: "The batch is on disk; `Location` is its progress route."
          headers: *location
          content: {application/json: {schema: {$ref: "#/components/schemas/Accepted"}}}
        "409": {description: "The number (`ENVELOPE-09`) or serial (`ENVELOPE-08`) is not the `expected` one.", content: *problem}
        "415": {description: "The media type or encoding is unsupported (`HTTP-05`).", content: *problem}
        "422": {description: An item is invalid or failed the pre-submission check., content: *problem}
        "507": {description: "The disk is full (`SUBMIT-03`).", content: *problem}
  /v1/relay/submissions/{submission}:
    get: {<<: *relay, operationId: getRelayedSubmission, summary: Get the progress of a relayed batch, parameters: [*submission, *wait, *timeout], responses: *progress}
  /v1/relay/publishers/{publisher}:
    get:
      <<: *relay
      operationId: getPublisher
      summary: Get a publisher's names, keys and quota
      description: It includes accepted entries that are not final yet. It is the sponsor's word, not a proof.
      parameters: [{name: publisher, in: path, required: true, description: The publisher ID., schema: *digest}]
      responses: {<<: *relay_read, "200": {description: The publisher., content: {application/json: {schema: {$ref: "#/components/schemas/Publisher"}}}}}
  /v1/publishers:
    post:
      operationId: admitPublisher
      summary: Admit a publisher, or change its admission
      tags: [Publishers]
      x-listeners: *node
      security: [{token: [admit]}]
      requestBody: {required: true, description: "Either `request` or `name`, and the fields to change.", content: {application/json: {schema: {$ref: "#/components/schemas/AdmissionChange"}}}}
      responses:
        <<: [*guarded, *upload, *lookup]
        "200": {description: The admission is on disk., content: {application/json: {schema: {$ref: "#/components/schemas/Admission"}}}}
        "422": {description: "The name is refused (`RELAY-07`, `RELAY-11`), the log index is beyond the log (`RELAY-10`), or a field is invalid.", content: *problem}
        "507": {description: "The disk is full (`SUBMIT-03`).", content: *problem}
  /health:
    get:
      operationId: getHealth
      summary: Check that the process responds (liveness)
      tags: [Monitoring]
      x-listeners: *all
      responses: {<<: *always, "200": {description: The process responds., content: {application/json: {schema: {$ref: "#/components/schemas/Health"}}}}}
  /ready:
    get:
      operationId: getReadiness
      summary: Check that the node can finalize submissions and is up to date (readiness)
      tags: [Monitoring]
      x-listeners: *probe
      responses:
        <<: *always
        "200": {description: The node is ready., content: {application/json: {schema: {$ref: "#/components/schemas/Readiness"}}}}
        "503": {description: "The node is not ready; `state` and `causes` say why.", headers: *retry, content: *problem}
  /metrics:
    get: {operationId: getMetrics, summary: Get Prometheus metrics, tags: [Monitoring], x-listeners: *probe, responses: {<<: *always, "200": {description: Prometheus text format 0.0.4., content: *text}}}
  /v1/status:
    get:
      operationId: getStatus
      summary: Get the node's state, height, peers and problems
      tags: [Monitoring]
      x-listeners: *node
      responses: {<<: *always, "200": {description: The status., content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}}}
  /openapi.json:
    get:
      operationId: getDescription
      summary: Get this listener's OpenAPI description
      tags: [Monitoring]
      x-listeners: *all
      parameters: [*if_none_match]
      responses: {<<: *cached, "200": {description: An OpenAPI 3.1 document., headers: *etag, content: {application/json: {schema: {type: object}}}}}
  /v1/epoch: {get: {<<: *epoch, operationId: getEpoch, summary: Get the progress of closing the epoch}}
  /v1/epoch/close: {post: {<<: *epoch, operationId: closeEpoch, summary: "Start draining, then close the epoch"}}
  /v1/epoch/close-now: {post: {<<: *epoch, operationId: closeEpochNow, summary: "Close the epoch immediately, for a repair"}}
  /v1/epoch/reopen: {post: {<<: *epoch, operationId: reopenEpoch, summary: Cancel draining}}
  /v1/epoch/peers: {post: {<<: *epoch, operationId: reloadPeers, summary: "Read the configuration's `network` table again, and reconnect if it changed"}}
  /v1/epoch/change:
    post:
      <<: *epoch
      operationId: applyChange
      summary: Apply an approved reconfiguration
      requestBody: {required: true, description: "A binary `change-file` of wire.cddl.", content: {application/cbor: *bytes}}
      responses: {<<: [*epoch_responses, *upload]}
  /checkpoint: {get: {<<: *log, operationId: getCheckpoint, summary: Get the latest signed checkpoint, responses: *checkpoint}}
  /tile/{path}: {get: {<<: *tile, operationId: getTile, summary: Get a hash tile or an entry bundle}}
  /witnessed/checkpoint: {get: {<<: *log, operationId: getWitnessedCheckpoint, summary: Get the latest checkpoint with witness cosignatures, responses: *checkpoint}}
  /witnessed/tile/{path}: {get: {<<: *tile, operationId: getWitnessedTile, summary: Get the same tiles under the witnessed prefix}}
  /v1/entries/{index}:
    get:
      <<: *log
      operationId: getEntry
      summary: "Get a leaf as JSON, or its bytes with `Accept: application/cbor`"
      parameters: [*index]
      responses: {<<: [*lookup, *withheld], "200": {description: The leaf., content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}, application/cbor: *bytes}}}
  /v1/bundles/{index}: {get: {<<: *log, operationId: getBundle, summary: Get an entry's proof bundle, parameters: [*index, *version], responses: *bundle}}
  /dates/list:
    get:
      <<: *log
      operationId: listDates
      summary: Get the index of timestamp evidence
      responses: {<<: *cached, "200": {description: The index., headers: *etag, content: {application/json: {schema: {$ref: "#/components/schemas/Dates"}}}}}
  /dates/{day}:
    get:
      <<: *log
      operationId: getCheckpointOfDay
      summary: Get the first checkpoint of a day
      parameters: [{name: day, in: path, required: true, description: "A day in UTC, as `YYYY-MM-DD`.", schema: {type: string, format: date}}, *if_none_match]
      responses: *checkpoint
  /change/{epoch}: {get: {<<: *ended, operationId: getMirrorChange, summary: "Get the reconfiguration that ended an epoch, with its approvals"}}
  /handover/{epoch}: {get: {<<: *ended, operationId: getMirrorTransitionProof, summary: Get the transition proof to the next epoch}}
  /: {get: {<<: *page, operationId: getExplorer, summary: Get the explorer}}
  /index.html: {get: {<<: *page, operationId: getExplorerFile, summary: "Get the explorer at a mirror's path"}}
  /policy:
    get:
      <<: *page
      operationId: getPolicy
      summary: Get the explorer's trust policy; get the one that you verify with from a trusted source
      responses: {<<: *cached, "200": {description: The trust policy., headers: *etag, content: *text}}
  /index/{path}:
    get:
      <<: *page
      operationId: getSearchIndexFile
      summary: Get a file of the search index
      parameters: [{name: path, in: path, required: true, description: "`head`, or a list or shard of the index.", schema: {type: string, minLength: 1}, example: head}, *if_none_match]
      responses: *binary
  /entries:
    post:
      operationId: register
      summary: Register a Signed Statement
      description: "Idempotent. `http.scitt_without_token` waives the token."
      tags: [SCITT]
      x-listeners: *node
      security: [{token: [submit]}]
      parameters: [{name: Prefer, in: header, description: "`wait=SECONDS` waits for the receipt.", schema: {type: string}, example: wait=10}, *waive, *as_is]
      requestBody: {required: true, description: A COSE_Sign1 message with tag 18 (RFC 9943)., content: {application/cose: *bytes}}
      responses:
        <<: *scitt
        "201": {description: The receipt., headers: *location, content: {application/cose: *bytes}}
        "202": {description: "In place of 303, with `http.scitt_draft = 11`.", headers: {<<: [*location, *retry]}, content: {application/cose: *bytes}}
        "303": *pending
        "401": *scitt_error
        "403": *scitt_error
        "408": *scitt_error
        "409": *scitt_error
        "413": *scitt_error
        "415": *scitt_error
        "422": *scitt_error
        "507": *scitt_error
  /entries/{id}: {get: {<<: *receipt, operationId: getReceipt, summary: Get an entry's receipt}}
  /entries/{id}/statement: {get: {<<: *receipt, operationId: getTransparentStatement, summary: Get a Signed Statement with its receipt attached}}
  /.well-known/scitt-keys:
    get: {operationId: listReceiptKeys, summary: Get the node's receipt keys, tags: [SCITT], x-listeners: *reader, responses: {<<: *scitt, "200": {description: A COSE Key Set., content: {application/cbor: *bytes}}}}
  /.well-known/scitt-keys/{kid}:
    get:
      <<: *receipt
      operationId: getReceiptKey
      summary: Get one receipt key
      parameters: [{name: kid, in: path, required: true, description: The key's ID in base64url., schema: {type: string, minLength: 1}}]
      responses: {<<: *scitt, "200": {description: A COSE Key., content: {application/cbor: *bytes}}, "404": *scitt_error}
  /v1/consistency/{older}:
    get:
      <<: *receipt
      operationId: getConsistencyReceipt
      summary: Get a consistency receipt
      parameters: [{name: older, in: path, required: true, description: The older tree size., schema: *number, example: 2}, *size]
      responses:
        <<: *lookup
        "200": {description: The receipt., content: {application/cose: *bytes}}
        "429": {$ref: "#/components/responses/TooManyRequests"}
        "501": {description: "The node has no receipt key (`SCITT-01`).", content: *problem}

components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: >-
        A token of the node. The scope `submit` allows submissions, `member` also the attestation types that speak for
        the member, `epoch` reconfigurations, `relay` publishers' requests, and `admit` their admission. The admin socket needs no token.
  parameters:
    IfNoneMatch: {name: If-None-Match, in: header, description: "The `ETag` of a cached copy.", schema: {type: string}}
  responses:
    NotModified: {description: The cached copy is current., headers: *etag}
    BadRequest: {description: "The request, its body or a parameter is malformed.", content: *problem}
    Unauthorized: {description: "The token is missing, wrong or expired.", headers: {WWW-Authenticate: {required: true, schema: {type: string}}}, content: *problem}
    Forbidden: {description: "The token, the listener or this member's role does not allow this.", content: *problem}
    NotFound: {description: "There is no such resource, or not yet.", content: *problem}
    TooManyRequests: {description: A rate limit or daily limit is reached or a queue is full., headers: *retry, content: *problem}
    Withheld: {description: "The node withholds the entry under an order (`WITHHOLD-01`).", content: *problem}
    HeadTooLarge: {description: "The request line and headers are too large (`HTTP-04`).", content: *problem}
    Bug: {description: "A bug in glasslog (`HTTP-99`).", content: *problem}
    Unavailable: {description: "The server is full, or something that it needs has failed.", headers: *retry, content: *problem}
    NoReceiptKey: {description: "The node has no receipt key (`SCITT-01`).", content: *concise}
    ScittError: {description: 'Concise problem details (RFC 9290): `{-1: "CODE fact", -2: "Next: …"}`.', content: *concise}
    ScittOrHttpError: {description: "Concise problem details, or JSON if the server refuses the request before routing it.", content: {<<: [*concise, *problem]}}
  schemas:  # every property is required, unless the schema has its own `required`
    Problem:
      description: An error (RFC 9457).
      required: [type, title, status, code, fact, next]
      properties:
        type: {type: string, description: "Always `about:blank`."}
        title: {type: string, description: The name of the HTTP status.}
        status: {type: integer, description: The HTTP status.}
        code: *code
        fact: &fact {type: string, description: What happened.}
        next: &next {type: string, description: What to do next.}
        statement: &position {<<: *count, description: The position of the rejected item in its batch.}
        faults: {type: array, items: {$ref: "#/components/schemas/Finding"}, description: The first findings of the pre-submission check.}
        rejected: &rejected {type: array, items: {$ref: "#/components/schemas/Rejected"}, description: "The items that the node acknowledged and can no longer log, if any. It logs all others."}
        retry_after: {<<: *count, description: Seconds until a rate limit or quota allows a request.}
        expected: {<<: *count, description: "The number that the first envelope must have, or the lowest serial of a new key set."}
        entries_left: {<<: *count, description: The entries that remain of a publisher's daily quota.}
        bytes_left: {<<: *count, description: The bytes that remain of it.}
        entries_max: {<<: *count, description: The most entries that the sponsor relays at a time.}
        bytes_max: {<<: *count, description: The most bytes that it relays at a time.}
        state: {$ref: "#/components/schemas/State"}
        causes: *causes
      examples: [{type: "about:blank", title: Not Found, status: 404, code: HTTP-10, fact: there is no such submission, next: "use the `submission` field of a 202 response"}]
    Finding:
      description: A finding of the pre-submission check.
      properties:
        code: *code
        place: {type: string, description: The path of the field.}
        fact: *fact
        statement: *position
        waiver: {type: [string, "null"], description: "The value for `waive`; null if it cannot be waived."}
    Statement:
      description: An in-toto Statement v1, of at most 60,000 bytes as CBOR. Version 1 of the log's rules requires subject names, and refuses other top-level fields.
      required: [_type, subject, predicateType]
      additionalProperties: true
      properties:
        _type: {type: string, enum: ["https://in-toto.io/Statement/v1"]}
        subject: {type: array, minItems: 1, maxItems: 64, items: {$ref: "#/components/schemas/Subject"}, description: The artifacts that it is about.}
        predicateType: {type: string, pattern: "^[A-Za-z][A-Za-z0-9+.-]*:[!-~]+$", description: The URI of the attestation type.}
        predicate: {type: object, description: The fields of that type.}
      examples:
        - _type: https://in-toto.io/Statement/v1
          subject: [{name: model.safetensors, digest: {sha256: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08}}]
          predicateType: urn:example:review
          predicate: {result: passed}
    Subject:
      description: An artifact.
      required: [digest]
      additionalProperties: true
      properties:
        name: {type: string}
        digest: {type: object, minProperties: 1, additionalProperties: {type: string, minLength: 1}, description: Digests by algorithm.}
    Accepted:
      description: A batch that is on the node's disk.
      properties:
        submission: &name {type: string, description: The submission's name.}
        count: &items {<<: *count, description: The number of items.}
        repeated: {type: boolean, description: Whether the same key and body were accepted before.}
      examples: [{submission: http-example, count: 1, repeated: false}]
    Relay:
      description: A member that relays for publishers.
      properties:
        sponsor: {type: string, description: The member's name.}
        origin: {type: string, description: The origin line of the log's checkpoints.}
        genesis: {<<: *digest, description: "The genesis hash, which publishers' signatures cover."}
        rules: {<<: *count, description: The version of the log's rules in this epoch.}
    Publisher:
      description: A publisher as this member sees it.
      properties:
        publisher: &publisher {<<: *digest, description: The publisher ID.}
        serial: {<<: *count, description: The serial of its current key set.}
        names: {type: array, items: {$ref: "#/components/schemas/PublisherName"}}
        keys: {type: array, items: {$ref: "#/components/schemas/PublisherKey"}}
        quota: {oneOf: [{$ref: "#/components/schemas/PublisherQuota"}, {type: "null"}], description: Null unless this member is its sponsor.}
    PublisherName:
      description: An admitted name.
      properties:
        name: &publisher_name {type: string, description: "The name, `label@sponsor`."}
        status: &admitted {type: string, enum: [active, suspended]}
    PublisherKey:
      description: A current signing key.
      properties:
        key: {type: string, description: The public key in base64.}
        next: {<<: *count, description: The number of its next envelope.}
    PublisherQuota:
      description: A daily quota, and its use since 00:00 UTC.
      properties:
        entries_per_day: &entries_per_day {<<: *count, maximum: 9007199254740991, description: Envelopes a day.}
        bytes_per_day: &bytes_per_day {<<: *count, maximum: 9007199254740991, description: Bytes of envelopes a day.}
        entries_used: *count
        bytes_used: *count
    AdmissionChange:
      description: A new admission, or changes to one. Fields that are left out keep their values.
      required: []
      properties:
        request: {type: string, description: "The line that `glasslog publisher new` printed."}
        name: {type: string, description: "An admitted name, or its label."}
        status: *admitted
        entries_per_day: *entries_per_day
        bytes_per_day: *bytes_per_day
        organisation: {type: string, description: "The organisation, on the sponsor's word."}
        domain_checked: {type: string, format: date, description: The day on which the caller found the ID at the label's domain. A dotted label needs it.}
        compromised_from: {<<: *count, maximum: 9007199254740991, description: "With `name` and the status `suspended`: refuse the name's releases from this log index on, for good. An earlier mark of the same suspension stays."}
    Admission:
      description: A name's latest admission.
      properties:
        name: *publisher_name
        publisher: *publisher
        status: *admitted
        entries_per_day: *entries_per_day
        bytes_per_day: *bytes_per_day
        compromised_from: {<<: *count_or_null, description: The log index from which this admission marks the name as compromised.}
        submission: {type: [string, "null"], description: The submission's name; null if the published log already has this admission.}
    Stage: {type: string, enum: [spooled, sealed, final, published], description: "On disk, in signed blocks, ordered by consensus, or in a signed checkpoint."}
    Submission:
      description: A submission's progress.
      required: [submission, state, count, entries, runs, checkpoint]
      properties:
        submission: *name
        state: {type: string, enum: [spooled, sealed, final, published, rejected], description: "The stage that it has reached, or `rejected` if any item can no longer be logged."}
        rejected: *rejected
        count: *items
        entries: {type: array, items: {type: array, items: *count, minItems: 2, maxItems: 2}, description: "Ranges of the author's entry numbers, as `[first, count]`."}
        runs: {type: array, items: {$ref: "#/components/schemas/Run"}, description: "The log indices, once final."}
        checkpoint: {<<: *count_or_null, description: A published size that covers the entries.}
        budget_wait_seconds: {<<: *count, description: "An estimate of how long the last entry must still wait for the author's byte budget. It is absent if there is no such wait."}
        digest: {type: string, description: "During that wait, the SHA-256 of the request's body in hexadecimal. For a single attestation in CBOR, that is its ID."}
      examples: [{submission: http-example, state: published, count: 1, entries: [[0, 1]], runs: [{number: 0, index: 18, count: 1}], checkpoint: 21}]
    Rejected:
      description: Consecutive items of a submission that a reconfiguration has barred from the log.
      properties:
        position: {<<: *count, description: "The first one's position in the batch, from 0."}
        count: *items
        fact: *fact
    Run:
      description: Consecutive entries of a submission.
      properties:
        number: {<<: *count, description: The author's number of the first entry.}
        index: {<<: *count, description: Its log index.}
        count: *items
    Entry:
      description: A leaf of the log.
      required: [index, kind, leaf]
      properties:
        index: {<<: *count, description: The log index.}
        kind: {type: string, enum: [statement, signed statement, sealed, height seal, block header, genesis, membership, change]}
        author: {type: string, description: The member that submitted a statement or sealed entry.}
        number: {<<: *count, description: The author's entry number.}
        statement: *statement
        commitment: {<<: *digest, description: A sealed entry's commitment.}
        leaf: {type: string, contentEncoding: base64, description: "The bytes that the Merkle tree hashes, in base64."}
    Dates:
      description: The index of timestamp evidence.
      properties:
        size: &published {<<: *count, description: The size of the published checkpoint.}
        votes: {type: array, items: *count, description: The leaves in which validators declare or withdraw their voting rules.}
        notes: {type: object, additionalProperties: *count, description: The size of each day's first checkpoint.}
      examples: [{size: 21, votes: [5, 7, 9, 11], notes: {"2026-12-18": 7}}]
    Health: {description: A live process., properties: {health: {type: string, enum: [ok]}}, examples: [{health: ok}]}
    Readiness: {description: A ready node., properties: {ready: {type: boolean, description: Always true.}, published: *published}, examples: [{ready: true, published: 21}]}
    EpochProgress:
      description: A node's progress in closing its epoch.
      properties:
        epoch: &current {<<: *count, description: The current epoch.}
        standing: {type: string, enum: *standings}
        closing: {type: [string, "null"], description: "This validator's closing statement, in base64."}
        change: {type: [string, "null"], description: The digest of the decided reconfiguration that waits for its last height.}
        approved: {type: array, items: {$ref: "#/components/schemas/ApprovedChange"}, description: The approved reconfigurations that wait for consensus.}
      examples: [{epoch: 1, standing: votes, closing: null, change: null, approved: []}]
    ApprovedChange:
      description: A reconfiguration that a quorum has approved while the log runs.
      properties:
        fingerprint: {type: string, description: The digest of its terms.}
        expires: {type: string, description: The time from which it can no longer be proposed.}
        not_ready: {type: array, items: {type: string}, description: The next validators for which it waits.}
    State: {type: string, enum: [idle, finalizing, waiting, founding, catching-up, recovering, refused, halted, failed], description: A node's overall state.}
    Cause:
      description: A node's problem.
      properties: {code: *code, fact: *fact, next: *next, blocks: {type: boolean, description: Whether it makes the node not ready.}}
    Status:
      description: A node's status. Null means unknown or not applicable.
      properties:
        name: &member {type: string, description: The member's name.}
        role: *role
        jurisdiction: &jurisdiction {type: string, description: The member's jurisdiction.}
        network: {type: string, description: The network's name.}
        origin: {type: string, description: The origin line of the log's checkpoints.}
        state: {$ref: "#/components/schemas/State"}
        ready: {type: boolean, description: "Whether `/ready` returns 200."}
        why: {type: array, items: {type: string}, description: The causes as sentences.}
        causes: *causes
        epoch: *current
        view: {<<: *count, description: The current consensus view.}
        height: {<<: *count, description: The last finalized height.}
        size: {<<: *count, description: The number of finalized leaves.}
        root: {<<: *digest, description: Their Merkle root.}
        published: *published
        spooled: {<<: *count, description: Accepted entries that are not final yet.}
        peers: {type: array, items: {$ref: "#/components/schemas/Peer"}}
        version: &release {type: [string, "null"], description: The software's release.}
        rules: {<<: *count, description: The version of the log's rules in this epoch.}
        voting: {type: [boolean, "null"], description: Whether this validator may vote.}
        final_time_ms: {<<: *count_or_null, description: The Unix time of the last height.}
        standstill_seconds: {type: number, description: "The time with pending work but no finalized height, or with finalized entries but no checkpoint."}
        lag: {<<: *count_or_null, description: "Heights behind, according to f + 1 validators."}
        catch_up: {oneOf: [{$ref: "#/components/schemas/CatchUp"}, {type: "null"}]}
        recovery: {oneOf: [{$ref: "#/components/schemas/Recovery"}, {type: "null"}]}
        evidence: {type: array, items: {$ref: "#/components/schemas/Accusation"}}
        store_bytes: {<<: *count_or_null, description: The store's size.}
        store_growth_bytes: {<<: *count_or_null, description: Its growth in the last 24 hours.}
        disk_free_bytes: {<<: *count_or_null, description: The free space on its disk.}
        disk_full_ms: {<<: *count_or_null, description: The Unix time at which the disk will be full at that rate.}
        clock_ms: &clock {type: [integer, "null"], description: The clock's offset from the validators' common time.}
        validators_spare: {type: [integer, "null"], description: How many more validators may fail before finalization or publishing stops.}
        independence: {type: [object, "null"], description: "The label of this epoch's validators: `kind`, `validators` and the sentence `caution`."}
        waiting_changes: {type: array, items: {$ref: "#/components/schemas/WaitingChange"}}
        oldest_submission_seconds: {type: number, description: "The age of the oldest submission that is not final yet, counted from the end of any wait for the byte budget; 0 if there is none."}
        budget_wait_seconds: {<<: *count, description: "An estimate of how long the author's byte budget needs for all waiting entries; 0 if it covers them."}
        rejected: {<<: *count, description: Accepted entries that can no longer be logged.}
        rejected_ms: {<<: *count_or_null, description: The Unix time of the latest rejection.}
        submissions_lost_ms: {<<: *count_or_null, description: "The Unix time before which the node may have lost submissions and their keys; null if it never lost any."}
        scrub: {oneOf: [{$ref: "#/components/schemas/Scrub"}, {type: "null"}]}
    Scrub:
      description: A node's scrubs, and the damage that it has found on its disk.
      properties:
        is_running: {type: boolean, description: Whether a scrub runs.}
        ended_ms: {<<: *count_or_null, description: The Unix time at which the last scrub ended.}
        due_ms: {<<: *count, description: "The Unix time at which the next scrub should begin, or the running one began."}
        damage_found: {<<: *count, description: How often damage was found.}
        unrepaired: {<<: *count, description: Damaged places that no peer or mirror has supplied yet.}
        rebuilds: {<<: *count, description: How often the store was rebuilt.}
    WaitingChange:
      description: An approved reconfiguration that has not taken effect.
      properties:
        fingerprint: {<<: *digest, description: The fingerprint that was approved.}
        expires: {type: string, description: When the approvals expire.}
        not_ready: {type: array, items: {type: string}, description: The next validators that it waits for.}
    Peer:
      description: A peer as this node sees it.
      properties:
        name: *member
        role: *role
        jurisdiction: *jurisdiction
        connected: {type: boolean}
        height: {<<: *count_or_null, description: The height that it last reported.}
        round_trip_ms: {type: [number, "null"]}
        last_error: {type: [string, "null"], description: The last connection error.}
        standing: {type: [string, "null"], enum: [votes, drains, closed, lost, null]}
        clock_ms: *clock
        link: {<<: *count_or_null, description: The link protocol version of the last connection.}
        software: *release
        rules: {type: [array, "null"], items: *count, description: The lowest and highest rules version that it supports.}
    CatchUp:
      description: The progress of a node that is behind.
      properties:
        goal_height: {<<: *count, description: The height that f + 1 validators report.}
        heights_per_second: {type: [number, "null"]}
        seconds_left: {<<: *count_or_null, description: An estimate.}
    Recovery:
      description: The progress of a node that lost its state.
      properties:
        why: {type: [string, "null"], description: How the loss was detected.}
        needed: {<<: *count, description: How many validators must reply.}
        answered: {type: array, items: {type: string}, description: Those that have.}
        goal: {<<: *count_or_null, description: The view that must pass next.}
        seconds: {type: number, description: The time since recovery began.}
        is_possible: {type: boolean, description: False if too many validators lost their state.}
    Accusation:
      description: A member's proven equivocation.
      properties: {accused: *member, fault: {type: string, description: The kind of equivocation.}, epoch: {<<: *count, description: Its epoch.}}
