/** Random concurrent operations on a few keys through several gateways, some of which crash. */
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { createPrng, type Prng, randomInt } from "../../../../cluster/base/prng.ts";
import { DATA_POOL } from "../../store/fake-cluster.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  runUntilDone,
  startBucket,
  type TestGateway,
} from "./gateway-fixture.ts";
import { type ClientResponse, type S3Caller, startOnePartUpload } from "./s3-caller.ts";

const KEYS = ["a", "b", "c"];
const STEPS = 12;

/** Starts a gateway whose operations have random delays, so that they interleave with others. */
function startSlowGateway(fixture: GatewayFixture, prng: Prng): TestGateway {
  const gateway = fixture.startGateway();
  const operate = gateway.client.operate.bind(gateway.client);
  gateway.client.operate = async (at, steps, options) => {
    for (let turns = randomInt(prng, 4); turns > 0; turns--) await new Promise(setImmediate);
    return await operate(at, steps, options);
  };
  return gateway;
}

class Client {
  readonly #caller: S3Caller;
  readonly #prng: Prng;
  readonly #name: string;

  constructor(caller: S3Caller, prng: Prng, name: string) {
    this.#caller = caller;
    this.#prng = prng;
    this.#name = name;
  }

  async run(): Promise<void> {
    for (let step = 0; step < STEPS; step++) await this.#step(`${this.#name}.${step} `);
  }

  #pick<T>(values: readonly T[]): T {
    return values[randomInt(this.#prng, values.length)] as T;
  }

  /** Some bodies are too large to store inline. */
  #body(text: string): string {
    return text.repeat(this.#pick([1, 1, 20_000]));
  }

  async #step(text: string): Promise<void> {
    const caller = this.#caller;
    const path = `/bucket/${this.#pick(KEYS)}`;
    const condition = this.#pick([{}, {}, { "if-none-match": "*" }]);
    switch (this.#pick(["put", "put", "delete", "copy", "multipart", "read"])) {
      case "put":
        return expectStatus(await caller.put(path, this.#body(text), condition), 200, 412);
      case "delete":
        return expectStatus(await caller.delete(path), 204);
      case "copy": {
        const source = { "x-amz-copy-source": `/bucket/${this.#pick(KEYS)}` };
        // A copy onto itself returns 400.
        return expectStatus(
          await caller.put(path, "", { ...source, ...condition }),
          200,
          400,
          404,
          412,
        );
      }
      case "multipart": {
        const upload = await startOnePartUpload(caller, path, { body: this.#body(text) });
        return expectStatus(await caller.post(upload.path, upload.completion, condition), 200, 412);
      }
      case "read": {
        const found = await caller.get(path);
        expectStatus(found, 200, 404);
        if (found.status === 200) expect(found.etag).toBe(etagOf(found.bytes, found.etag));
      }
    }
  }
}

function expectStatus({ status, outcome }: ClientResponse, ...statuses: number[]): void {
  if (!statuses.includes(status)) throw new Error(`got ${outcome}, expected one of ${statuses}`);
}

/** The expected ETag of these bytes, as a single-part or one-part multipart object. */
function etagOf(bytes: Uint8Array, etag: string): string {
  const md5 = createHash("md5").update(bytes).digest();
  const isMultipart = etag.endsWith('-1"');
  return isMultipart
    ? `"${createHash("md5").update(md5).digest("hex")}-1"`
    : `"${md5.toString("hex")}"`;
}

test.each(Array.from({ length: 12 }, (_, seed) => seed))(
  "every listed version is readable and no stripes leak (seed %i)",
  async (seed) => {
    const prng = createPrng(seed);
    const fixture = await startBucket(...KEYS);
    const alice = fixture.caller();
    if (seed % 2 === 1) await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    const gateways = Array.from({ length: 4 }, () => startSlowGateway(fixture, prng));
    const running = gateways.map((gateway, index) => {
      const client = new Client(fixture.caller("alice", gateway), prng, `${index}`).run();
      // The first two gateways do not crash.
      return index < 2
        ? client
        : Promise.race([client, gateway.client.pauseAfter(randomInt(prng, 60))]);
    });
    const splitting = (await gateways[0]?.buckets.get({ tenant: "", name: "bucket" }))?.index.split(
      "a",
    );
    await runUntilDone(fixture, Promise.all([...running, splitting]));
    await fixture.collectAfter(DAY_MS, 4);
    const versions = await alice.get("/bucket?versions");
    const keys = versions.all("Key");
    for (const [index, versionId] of versions.all("VersionId").entries()) {
      const found = await alice.get(`/bucket/${keys[index]}?versionId=${versionId}`);
      if (found.status !== 405) expect(found.etag).toBe(etagOf(found.bytes, found.etag));
    }
    const uploads = await alice.get("/bucket?uploads");
    const usage = await alice.head("/bucket?read-stats=true");
    expect(usage.headers["x-rgw-object-count"]).toBe(
      String(versions.all("ETag").length + uploads.all("UploadId").length),
    );
    for (const [index, versionId] of versions.all("VersionId").entries()) {
      await alice.delete(`/bucket/${keys[index]}?versionId=${versionId}`);
    }
    for (const [index, id] of uploads.all("UploadId").entries()) {
      await alice.delete(`/bucket/${uploads.all("Key")[index]}?uploadId=${id}`);
    }
    await fixture.collectAfter(DAY_MS, 4);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
    expect((await alice.delete("/bucket")).outcome).toBe("204");
    expect(fixture.errors).toEqual([]);
  },
);
