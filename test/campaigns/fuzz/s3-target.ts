/** Fuzzes the S3 API. Each session works on a bucket of its own that anonymous users may write. */
import {
  createPrng,
  forkPrng,
  type Prng,
  randomChance,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { HANDLERS } from "../../../gateway/s3/handlers/operations.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import type { Operation } from "../../../gateway/s3/protocol/route.ts";
import { routeRequest } from "../../../gateway/s3/protocol/route.ts";
import type { Credentials } from "../../gateway/s3/auth/signer.ts";
import { HttpConnection } from "./http-connection.ts";
import {
  createDraft,
  frame,
  frameMalformed,
  HOST,
  mutateDraft,
  type Scheme,
  type SignedRequest,
  sign,
} from "./http-request.ts";
import type { FuzzRequest, Target } from "./runner.ts";
import { ROUTES, S3_DICTIONARY, type SessionState, validRequest } from "./s3-requests.ts";

const IMPLEMENTED = [...Object.keys(HANDLERS), "Preflight"] as Operation[];

/** Sequences in which later requests use what earlier ones stored. */
const WORKFLOWS: readonly (readonly Operation[])[] = [
  ["PutObject", "GetObject", "CopyObject"],
  ["PostObject", "PostObject", "GetObject"],
  ["CreateMultipartUpload", "UploadPart", "UploadPartCopy", "ListParts", "CompleteMultipartUpload"],
  ["CreateMultipartUpload", "ListMultipartUploads", "AbortMultipartUpload"],
  ["PostObject", "PostObject", "ListObjectsV2"],
  ["PutBucketEncryption", "GetBucketEncryption", "PutObject", "GetObject"],
  ["PutBucketNotificationConfiguration", "PutObject", "DeleteObject"],
  [
    "PutBucketVersioning",
    "PutObjectLockConfiguration",
    ...(["PutObject", "PutObjectRetention", "GetObjectRetention"] as const).flatMap((operation) => [
      operation,
      operation,
      operation,
    ]),
    "PutObjectLegalHold",
    "GetObjectLegalHold",
    // Each request picks its own key, so one pair rarely finds a legal hold.
    "PutObjectLegalHold",
    "PutObjectLegalHold",
    "GetObjectLegalHold",
    "GetObjectLegalHold",
    "GetObjectLockConfiguration",
  ],
  [
    "PutBucketVersioning",
    "PutBucketReplication",
    "PutBucketReplication",
    "GetBucketReplication",
    "GetBucketReplication",
    "DeleteBucketReplication",
  ],
  ["OpenReplica", "PutReplica", "PutReplica", "PutReplica"],
  ["PutBucketWebsite", "GetBucketWebsite"],
  ["PutPublicAccessBlock", "GetPublicAccessBlock"],
  ["PutBucketOwnershipControls", "GetBucketOwnershipControls"],
  ["PutBucketCors", "Preflight"],
  ["PutBucketPolicy", "GetBucketPolicy", "DeleteObjects"],
  ["PutBucketLifecycleConfiguration", "GetBucketLifecycleConfiguration", "PutObject"],
];
const OTHER_SCHEMES: readonly Scheme[] = [
  "anonymous",
  "anonymous",
  "v4-query",
  "v4-query",
  "v4-chunked",
  "v4-chunked",
  "v2",
  "v2-query",
];

export function s3Target(address: string, credentials: Credentials): Target {
  return {
    weight: 24,
    requiredOperations: IMPLEMENTED,
    *session(prng, number) {
      const connection = new HttpConnection(address);
      try {
        yield* requests(prng, number, connection, credentials);
      } finally {
        connection.close();
      }
    },
  };
}

function* requests(
  sessionPrng: Prng,
  number: number,
  connection: HttpConnection,
  credentials: Credentials,
): Generator<FuzzRequest> {
  const bucket = `fuzz-${number}`;
  const state = {
    bucket,
    owner: "",
    replicaId: "",
    uploadId: "none",
    partEtag: "none",
    versionId: "null",
  };
  const signing = { ...credentials, nowMs: Date.now() };
  const prepare = (prng: Prng, signed: SignedRequest, isMalformed: boolean): FuzzRequest => {
    const operation = operationOf(signed);
    const wire = isMalformed ? frameMalformed(prng, signed) : frame(prng, signed);
    const send = async () => {
      const outcome = await connection.send(wire);
      if (outcome.isSuccess) learn(state, operation, outcome.text);
      return outcome;
    };
    return { operation, bytes: wire.bytes, send };
  };
  const locked = { "x-amz-bucket-object-lock-enabled": "true" };
  // Random requests rarely succeed in enabling object lock, so some buckets start with it.
  const headers = { "x-amz-acl": "public-read-write", ...(number % 3 === 0 && locked) };
  for (const line of [`PUT /${bucket}`, `GET /${bucket}?acl`]) {
    const draft = createDraft(line, "", headers);
    yield prepare(sessionPrng, sign(sessionPrng, draft, "v4", signing), false);
  }
  const handshake = validRequest(sessionPrng, "OpenReplica", state, signing);
  for (const draft of [createDraft(`PUT /${bucket}-replica`, "", locked), handshake])
    yield prepare(sessionPrng, sign(sessionPrng, draft, "v4", signing), false);
  // A random DeleteBucket rarely finds an empty bucket, so some sessions delete one that they create.
  for (const method of number % 8 === 1 ? ["PUT", "DELETE"] : []) {
    const prng = createPrng(number);
    yield prepare(
      prng,
      sign(prng, createDraft(`${method} /${bucket}-empty`), "v4", signing),
      false,
    );
  }
  // Each session runs one workflow intact, so that covering its last steps does not depend on luck.
  for (const operation of WORKFLOWS[number % WORKFLOWS.length] ?? []) {
    const prng = forkPrng(sessionPrng);
    yield prepare(
      prng,
      sign(prng, validRequest(prng, operation, state, signing), "v4", signing),
      false,
    );
  }
  for (;;) {
    for (const operation of nextOperations(sessionPrng)) {
      // Each request has its own PRNG, so a different response cannot shift later random choices.
      const prng = forkPrng(sessionPrng);
      let draft = validRequest(prng, operation, state, signing);
      for (let count = randomPick(prng, [0, 1, 1, 2]); count > 0; count--) {
        draft = mutateDraft(prng, draft, S3_DICTIONARY);
      }
      const scheme = randomChance(prng, 0.55) ? "v4" : randomPick(prng, OTHER_SCHEMES);
      yield prepare(prng, sign(prng, draft, scheme, signing), randomChance(prng, 0.1));
    }
  }
}

function nextOperations(prng: Prng): readonly Operation[] {
  if (randomChance(prng, 0.25)) return randomPick(prng, WORKFLOWS);
  return [randomPick(prng, randomChance(prng, 0.9) ? IMPLEMENTED : [...ROUTES.keys()])];
}

/** A mutation can turn a request into another operation, so coverage uses the actual route. */
function operationOf(request: HttpRequest): string {
  try {
    return routeRequest(request, [HOST]).operation;
  } catch {
    return "Unroutable";
  }
}

function learn(state: SessionState, operation: string, response: string): void {
  const find = (pattern: RegExp) => pattern.exec(response)?.[1] ?? "";
  if (operation === "GetBucketAcl") state.owner = find(/<ID>([^<]+)/);
  if (operation === "CreateMultipartUpload") state.uploadId = find(/<UploadId>([^<]+)/);
  if (operation === "OpenReplica") state.replicaId = find(/^x-amz-kelp-replica: (\S+)/m);
  if (operation === "UploadPart") state.partEtag = find(/^etag: "(\w+)/m);
  state.versionId = find(/^x-amz-version-id: (\w+)/m) || state.versionId;
}
