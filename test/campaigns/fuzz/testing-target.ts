/** Fuzzes the HTTP interface of a `kelp test` process, and sends it S3 requests under random faults. */
import { createHash } from "node:crypto";
import { IS_APPLICABLE } from "../../../agent/testing/faults.ts";
import { forkPrng, type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { HttpConnection, type WireRequest } from "./http-connection.ts";
import {
  createDraft,
  type Dictionary,
  type Draft,
  frame,
  frameMalformed,
  mutateDraft,
  type Scheme,
  sign,
} from "./http-request.ts";
import { mutateText } from "./mutate.ts";
import type { FuzzRequest, System } from "./runner.ts";
import { startWatched } from "./watched-process.ts";

const KEYS = { accessKey: "fuzz", secretKey: "fuzz-secret-key" };
const BEARER = `Bearer ${KEYS.secretKey}`;
const SCHEMES: readonly Scheme[] = ["v4", "v4", "v4-query", "v4-chunked", "v2", "anonymous"];
const DELETION = "<Delete><Object><Key>b</Key></Object></Delete>";
const LOCATION =
  "<CreateBucketConfiguration><LocationConstraint>EU</LocationConstraint></CreateBucketConfiguration>";
const DICTIONARY: Dictionary = {
  query: Object.entries({ uploads: "", policy: "", location: "", versionId: "null" }),
  headers: Object.entries({
    expect: "100-continue",
    "if-none-match": "*",
    range: "bytes=1-2",
    origin: "http://example.test",
    "x-amz-acl": "public-read",
    "x-amz-decoded-content-length": "4",
  }),
};

const S3_REQUESTS = Object.entries({
  TestCreateBucket: createDraft("PUT /fuzz-eu", LOCATION),
  TestPutObject: createDraft("PUT /fuzz/a", "data"),
  TestConditionalPut: createDraft("PUT /fuzz/b", "", { "if-none-match": "*" }),
  TestGetObject: createDraft("GET /fuzz/a"),
  TestHeadBucket: createDraft("HEAD /fuzz"),
  TestCopyObject: createDraft("PUT /fuzz/b", "", { "x-amz-copy-source": "/fuzz/a" }),
  TestDeleteObject: createDraft("DELETE /fuzz/b"),
  TestDeleteObjects: createDraft("POST /fuzz?delete", DELETION, {
    "content-md5": createHash("md5").update(DELETION).digest("base64"),
  }),
});
const CLEANUP_REQUESTS = Object.entries({
  TestRemoveFaults: createDraft("DELETE /_kelp/faults"),
  TestListRequests: createDraft("GET /_kelp/requests"),
  TestReset: createDraft("POST /_kelp/reset"),
});

export async function startTestingSystem(onFailure: (reason: string) => void): Promise<System> {
  const [port] = await freePorts(1);
  const args = [KELP_SCRIPT, "test", "--port", `${port}`, "--bucket", "fuzz"];
  const server = await startWatched(args, {
    env: { ...process.env, KELP_ACCESS_KEY: KEYS.accessKey, KELP_SECRET_KEY: KEYS.secretKey },
    onFailure,
    onLog: (line) => process.stderr.write(`kelp test: ${line}\n`),
  });
  const names = [...S3_REQUESTS, ...CLEANUP_REQUESTS].map(([name]) => name);
  function* session(sessionPrng: Prng): Iterable<FuzzRequest> {
    const connection = new HttpConnection(`127.0.0.1:${port}`, { hasFaults: true });
    try {
      for (;;) {
        const prng = forkPrng(sessionPrng);
        const isControl = randomChance(prng, 0.3);
        yield (isControl ? createControlRequest : createS3Request)(prng, connection);
      }
    } finally {
      connection.close();
    }
  }
  const requiredOperations = [...names, "TestInjectFault"];
  return { targets: [{ weight: 1, requiredOperations, session }], stop: server.stop };
}

function createS3Request(prng: Prng, connection: HttpConnection): FuzzRequest {
  const [operation, valid] = randomPick(prng, S3_REQUESTS);
  const wire = toWire(prng, maybeMutate(prng, valid), randomPick(prng, SCHEMES));
  return { operation, bytes: wire.bytes, send: () => connection.send(wire) };
}

function createControlRequest(prng: Prng, connection: HttpConnection): FuzzRequest {
  const [operation, draft] = draftControlRequest(prng);
  const wrong = ["", "Bearer", BEARER.slice(0, -1), `${BEARER}x`, mutateText(prng, BEARER)];
  const authorization = randomChance(prng, 0.7) ? BEARER : randomPick(prng, wrong);
  const headers = [...draft.headers, ["authorization", authorization] as const];
  const request = sign(prng, { ...draft, headers }, "anonymous", { ...KEYS, nowMs: 0 });
  const wire = frame(prng, request);
  const { authorization: sent } = request.headers;
  const mustRefuse = draft.path.startsWith("/_kelp/") && sent !== BEARER;
  const send = async () => {
    const outcome = await connection.send(wire);
    if (mustRefuse && outcome.isSuccess) throw new Error("accepted without the secret");
    return outcome;
  };
  return { operation, bytes: wire.bytes, send };
}

function draftControlRequest(prng: Prng): [operation: string, Draft] {
  if (randomChance(prng, 0.25)) {
    const [operation, valid] = randomPick(prng, CLEANUP_REQUESTS);
    return [operation, maybeMutate(prng, valid)];
  }
  const type = randomPick(prng, Object.keys(IS_APPLICABLE));
  const selection = randomPick(prng, [
    {},
    { operation: ["PutObject", "DeleteObjects"], times: 2 },
    { bucket: "fuzz", key: "b", ordinal: 2 },
    { rate: 0.2, seed: 1, times: 3 },
  ]);
  const fault = { type, ...selection, ...(type === "delay" && { delayMs: 20 }) };
  const valid = createDraft("POST /_kelp/faults", JSON.stringify(fault));
  // A mutated delay could be long enough to look like a hang.
  return ["TestInjectFault", type === "delay" ? valid : maybeMutate(prng, valid)];
}

function maybeMutate(prng: Prng, draft: Draft): Draft {
  return randomChance(prng, 0.4) ? mutateDraft(prng, draft, DICTIONARY) : draft;
}

function toWire(prng: Prng, draft: Draft, scheme: Scheme): WireRequest {
  const signed = sign(prng, draft, scheme, { ...KEYS, nowMs: Date.now() });
  return randomChance(prng, 0.1) ? frameMalformed(prng, signed) : frame(prng, signed);
}
