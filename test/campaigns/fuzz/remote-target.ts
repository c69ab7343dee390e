/** Runs import, replication and verification against another site that mutates its messages. */
import { deepStrictEqual } from "node:assert";
import { hash } from "node:crypto";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { listBuckets, listObjects, listParts } from "../../../client/s3/listing.ts";
import { isValidHeader } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import type { HttpResponse, S3Transport, SignedRequest } from "../../../client/s3/transport.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { importBucket } from "../../../gateway/import/import-bucket.ts";
import { connectRemote } from "../../../gateway/remotes/remote.ts";
import {
  DESCRIPTOR_HEADER,
  descriptorHeader,
  encodeVersionRequest,
  REPLICA_HEADER,
  replicaHandshake,
  replicaVersion,
  streamHeaders,
} from "../../../gateway/service/replica-protocol.ts";
import { describeSegments } from "../../../gateway/service/static-manifest.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { SwiftError } from "../../../gateway/swift/swift-error.ts";
import {
  ReplicatedBucket,
  taggingOf,
  WITH_LOCK,
} from "../../gateway/replication/replicated-bucket.ts";
import { transportTo } from "../../gateway/replication/transport.ts";
import { SSE } from "../../gateway/s3/handlers/customer-key.ts";
import { ENABLE_VERSIONING } from "../../gateway/s3/handlers/gateway-fixture.ts";
import { DATA_POOL, FakeClock } from "../../gateway/store/fake-cluster.ts";
import { logIn, md5 } from "../../gateway/swift/swift-caller.ts";
import { mutateBody } from "./http-request.ts";
import { mutateJson, mutatePairs, mutateText, type Pairs } from "./mutate.ts";
import { CORS, LIFECYCLE, LOCK_HEADERS, S3_DICTIONARY, WEBSITE } from "./s3-requests.ts";
import { encodeInput, succeeds, type Trial, trialTarget } from "./trial.ts";

type Site = ReplicatedBucket<FakeClock>;

const STATUSES = [200, 204, 206, 301, 304, 307, 400, 403, 404, 405, 409, 412, 416, 500, 501];
const MAX_REQUESTS = 2_000;
const STEP_MS = 1_000;
const MAX_STEPS = 2_000;

/** Mutates one of the first `count` responses, and repeats it whenever its request is repeated. */
export class HostileRemote implements S3Transport {
  isKelp = true;
  /** The request whose response was mutated. */
  victim = "";
  requestCount = 0;
  hasDroppedEncryption = false;
  readonly #trial: Trial;
  readonly #direct: S3Transport;
  #victimNumber = -1;
  #repeat: (() => HttpResponse) | undefined;

  constructor(trial: Trial, direct: S3Transport) {
    this.#trial = trial;
    this.#direct = direct;
  }

  attack(count: number): void {
    const { isIntact, prng } = this.#trial;
    if (!isIntact) this.#victimNumber = this.requestCount + randomInt(prng, count);
  }

  heal(): void {
    this.#victimNumber = -1;
    this.#repeat = undefined;
  }

  async send(request: SignedRequest): Promise<HttpResponse> {
    const [number, line] = [this.requestCount++, `${request.method} ${request.path}`];
    // The client would handle an error. Without a response, the trial fails as a hang.
    if (number > MAX_REQUESTS) await new Promise(() => {});
    const response = await this.#direct.send(request);
    if (!this.isKelp) delete response.headers[REPLICA_HEADER];
    if (number === this.#victimNumber) {
      this.victim = line;
      this.#repeat = await this.#mutate(response);
    }
    return (line === this.victim && this.#repeat?.()) || response;
  }

  close(): void {}

  async #mutate(response: HttpResponse): Promise<() => HttpResponse> {
    const { prng } = this.#trial;
    let { statusCode } = response;
    let body: Buffer = await buffer(response);
    let pairs = Object.entries(response.headers) as Pairs;
    if (randomChance(prng, 0.2)) statusCode = randomPick(prng, STATUSES);
    else if (body.length > 0 && randomChance(prng, 0.7)) body = mutateBody(prng, body);
    else pairs = mutatePairs(prng, pairs, S3_DICTIONARY.headers);
    // node:http never returns an invalid header, or more than the announced length.
    const headers = Object.fromEntries(pairs.filter((pair) => isValidHeader(...pair)));
    if (body.length > 0) headers["content-length"] = String(body.length);
    this.hasDroppedEncryption = SSE in response.headers && !headers[SSE];
    const head = { statusCode, statusMessage: "", headers };
    this.#trial.bytes = Buffer.from(`${this.victim}\n${JSON.stringify(head)}\n${body}`);
    const chunks = statusCode === 204 || body.length === 0 ? [] : [body];
    return () => Object.assign(Readable.from(chunks), head);
  }
}

async function createSites(trial: Trial) {
  const clock = new FakeClock();
  const [near, far] = [new ReplicatedBucket(clock), new ReplicatedBucket(clock)];
  const remote = new HostileRemote(trial, transportTo(far.gateway));
  const options = { transport: remote, clock, random: Math.random, maxAttempts: 1 };
  near.clientOptions = options;
  // Both clusters would otherwise give their bucket the same ID.
  far.gateway.newId();
  await far.s3.put("/bucket", "", WITH_LOCK);
  return { near, far, remote, client: connectRemote(near.remote, options) };
}

async function writeVersions(site: Site): Promise<void> {
  await site.s3.put("/bucket/a", "data", {
    ...LOCK_HEADERS,
    "x-amz-meta-color": "red",
    "x-amz-tagging": "k=v",
    "x-amz-checksum-sha256": hash("sha256", "data", "base64"),
    [SSE]: "AES256",
  });
  await site.s3.delete("/bucket/a");
  await site.upload("b", [Buffer.from("part")]);
}

/** Fails if the site has stored anything that it cannot serve. */
async function readVersions({ s3, gateway, errors }: Site) {
  const listing = await s3.get("/bucket?versions&encoding-type=url");
  const [keys, ids] = [listing.all("Key"), listing.all("VersionId").map(encodeURIComponent)];
  const reads = keys.map((key, at) => s3.get(`/bucket/${key}?versionId=${ids[at]}`));
  const responses = await Promise.all(reads);
  const swift = await logIn(gateway, "alice");
  await swift.get("/bucket?versions&format=json");
  for (const [at, key] of keys.entries()) await swift.get(`/bucket/${key}?version-id=${ids[at]}`);
  deepStrictEqual(errors, []);
  return responses.map(({ status, text }) => (status === 200 ? text : status));
}

async function runUntil({ clock }: Site, isDone: (step: number) => boolean | Promise<boolean>) {
  for (let step = 0; !(await isDone(step)); step++) {
    assert(step < MAX_STEPS, "the work never finished");
    for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
    clock.advance(STEP_MS);
  }
}

async function finish(site: Site, work: Promise<unknown>): Promise<boolean> {
  let isSettled = false;
  void Promise.allSettled([work]).then(() => {
    isSettled = true;
  });
  await runUntil(site, () => isSettled);
  return await succeeds(work, OperationError, S3Error, ServiceError);
}

async function fuzzImport(trial: Trial): Promise<boolean> {
  const { near, far, remote, client } = await createSites(trial);
  await writeVersions(far);
  for (const site of [near, far]) site.classPools.set("ARCHIVE", DATA_POOL);
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "*" };
  const policy = JSON.stringify({ Statement });
  const settings = {
    cors: CORS,
    lifecycle: LIFECYCLE,
    website: WEBSITE,
    tagging: taggingOf("v"),
    policy,
  };
  for (const [name, body] of Object.entries(settings)) await far.s3.put(`/bucket?${name}`, body);
  let omissionCount = 0;
  remote.attack(26);
  const work = importBucket({
    ...near.gateway,
    client,
    remoteName: "far",
    sourceBucket: "bucket",
    targetBucket: "bucket",
    owner: { id: "alice", tenant: "", bucketsMax: 1 },
    isFinal: true,
    omit: () => omissionCount++,
    note() {},
    onVersion() {},
    onBytes() {},
  });
  const isComplete = (await finish(near, work)) && omissionCount === 0;
  const copies = await readVersions(near);
  // Only a false listing may lose data without a report.
  if (isComplete && !remote.victim.includes("versions"))
    deepStrictEqual(copies, await readVersions(far));
  return isComplete;
}

async function fuzzListings(trial: Trial): Promise<boolean> {
  const { near, far, remote, client } = await createSites(trial);
  await far.s3.put("/bucket/a", "data");
  const uploadId = (await far.s3.post("/bucket/a?uploads")).one("UploadId");
  await far.s3.put(`/bucket/a?uploadId=${uploadId}&partNumber=1`, "part");
  remote.attack(3);
  const object = { bucket: "bucket", key: "a" };
  const listings = [listBuckets(client), listObjects(client, object)];
  const reads = listings.map((pages) => Readable.from(pages).toArray());
  return await finish(near, Promise.all([...reads, listParts(client, object, uploadId)]));
}

async function startSending(site: Site) {
  await site.s3.put("/bucket", "", WITH_LOCK);
  await writeVersions(site);
  await site.configure();
  return site.startReplicator(undefined, () => {});
}

/** Once the target behaves again, the backlog must drain. */
async function fuzzReplication(trial: Trial, isKelp: boolean): Promise<boolean> {
  const { near, far, remote } = await createSites(trial);
  remote.isKelp = isKelp;
  remote.attack(16);
  const { stop } = await startSending(near);
  try {
    const sendBriefly = () => runUntil(near, (step) => step > 10 || near.isDrained());
    await sendBriefly();
    await near.s3.put("/bucket/b?tagging", taggingOf("new"));
    await sendBriefly();
    const isAccepted = (await finish(near, near.verify())) && (await near.isDrained());
    remote.heal();
    // After one unencrypted copy, a sender withholds encrypted versions until it reconnects.
    if (remote.hasDroppedEncryption) near.remote = { ...near.remote, bytesPerSecond: 2 ** 40 };
    await runUntil(near, () => near.isDrained());
    const copies = await readVersions(far);
    for (const version of await readVersions(near))
      assert(copies.includes(version), `the target lacks ${version}`);
    return isAccepted;
  } finally {
    stop();
  }
}

/** Mutates one handshake or version descriptor of a real sender, and signs it again. */
async function fuzzReplica(trial: Trial): Promise<boolean> {
  const { near, far, remote } = await createSites(trial);
  let remaining = randomInt(trial.prng, 5);
  let status: number | undefined;
  const send: S3Transport["send"] = async (request) => {
    if (!request.path.includes("kelp-replica") || remaining-- !== 0)
      return await remote.send(request);
    const body = await buffer(Readable.from(request.body));
    status = (await sendMutated(trial, far, request, body)).status;
    return await remote.send({ ...request, body: [body] });
  };
  near.clientOptions = { transport: { send, close() {} } };
  const { stop } = await startSending(near);
  await runUntil(near, () => status !== undefined).finally(stop);
  await readVersions(far);
  // The sender asks whether a multipart version exists before it uploads the parts.
  return status === 200 || status === 404;
}

function sendMutated(trial: Trial, { s3 }: Site, { path, headers }: SignedRequest, body: Buffer) {
  const { [DESCRIPTOR_HEADER]: digest, [REPLICA_HEADER]: stream = "" } = headers;
  if (digest === undefined)
    return s3.post(path, encodeInput(trial, replicaHandshake, decode(replicaHandshake, body)));
  const size = Number.parseInt(digest, 10);
  const valid = decode(replicaVersion, body.subarray(0, size));
  const swift = { updatedAtMs: 1, expiresAtMs: 2 ** 42 };
  const descriptor = encodeInput(trial, replicaVersion, { ...valid, ...swift });
  return s3.put(path, Buffer.concat([descriptor, body.subarray(size)]), {
    [REPLICA_HEADER]: stream,
    [DESCRIPTOR_HEADER]: descriptorHeader(descriptor),
  });
}

/** Replicates a mutated Swift manifest, and uses it through Swift. */
async function fuzzManifest(trial: Trial): Promise<boolean> {
  const { prng, isIntact } = trial;
  const { s3, gateway, errors } = new ReplicatedBucket(new FakeClock());
  for (const path of ["/bucket", "/parts"]) await s3.put(path);
  await s3.put("/parts/a", "data");
  await s3.put("/bucket?versioning", ENABLE_VERSIONING);
  const site = { lineage: "a", term: 0, role: "source", tokens: ["b"] } as const;
  const opened = await s3.post(
    "/bucket?kelp-replica",
    encode(replicaHandshake, { senderId: "a", site }),
  );
  const segments = [
    { name: "/parts/a", hash: md5("data"), bytes: 4, range: "1-2" },
    { data: "YQ==" },
  ];
  const isStatic = randomChance(prng, 0.8);
  const [valid, mutate] = isStatic
    ? [JSON.stringify(segments), mutateJson]
    : ["parts/a", mutateText];
  const data = Buffer.from(isIntact ? valid : mutate(prng, valid));
  trial.bytes = data;
  const { descriptor, headers } = encodeVersionRequest({
    ...{ id: "0123456789abcdef-1", sequence: 1, revision: 0, modifiedAtMs: 1, tags: [] },
    size: data.length,
    etag: md5(data),
    headers: new Map(isStatic ? [] : [["x-object-manifest", data.toString("latin1", 0, 9_000)]]),
    largeObject: isStatic ? describeSegments(segments) : undefined,
    content: { type: "data" },
  });
  const { status } = await s3.put("/bucket/m?kelp-replica", Buffer.concat([descriptor, data]), {
    ...headers,
    ...streamHeaders(opened.headers[REPLICA_HEADER] ?? "", site),
  });
  const swift = await logIn(gateway, "alice");
  await succeeds(swift.get("/bucket/m"), SwiftError);
  await swift.get("/bucket/m?multipart-manifest=get&format=raw");
  await swift.delete("/bucket/m?multipart-manifest=delete");
  deepStrictEqual(errors, []);
  return status === 200;
}

export const remoteTarget = trialTarget({
  RemoteImport: fuzzImport,
  RemoteSender: fuzzReplica,
  RemoteManifest: fuzzManifest,
  RemoteListings: fuzzListings,
  RemoteKelpTarget: (trial) => fuzzReplication(trial, true),
  RemotePlainTarget: (trial) => fuzzReplication(trial, false),
});
