/** A replicated bucket and its target, in two in-memory clusters that share a fake clock. */
import { hash } from "node:crypto";
import { expect } from "vitest";
import { rateBucket } from "../../../admin/backup/status.ts";
import type { HttpResponse, SignedRequest } from "../../../client/s3/transport.ts";
import { REPLICA_HEADER } from "../../../gateway/service/replica-protocol.ts";
import { DAY_MS, ENABLE_VERSIONING, type GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { FakeClock } from "../store/fake-cluster.ts";
import { ReplicatedBucket } from "./replicated-bucket.ts";
import { transportTo } from "./transport.ts";

export type Kind = "Kelp" | "plain";
type Fault = (
  request: SignedRequest,
  send: () => Promise<HttpResponse>,
) => Promise<HttpResponse> | false;
const STEP_MS = 250;
export const EXPIRE_HISTORY = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
  <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>
  <NoncurrentVersionExpiration><NoncurrentDays>5</NoncurrentDays></NoncurrentVersionExpiration>
</Rule></LifecycleConfiguration>`;

/** A plain target is a Kelp gateway that does not identify itself. */
export class Sites extends ReplicatedBucket<FakeClock> {
  readonly far = new ReplicatedBucket(this.clock);
  readonly target = this.far.caller();
  readonly requests: string[] = [];
  fault: Fault | undefined;

  static async create(kind: Kind, headers = {}): Promise<Sites> {
    const sites = new Sites(new FakeClock());
    const transport = transportTo(sites.far.gateway);
    const send = async (request: SignedRequest) => {
      sites.requests.push(`${request.method} ${request.path}`);
      const forward = () => transport.send(request);
      const response = await (sites.fault?.(request, forward) || forward());
      if (kind === "plain") response.headers = { ...response.headers, [REPLICA_HEADER]: undefined };
      return response;
    };
    sites.clientOptions = { transport: { ...transport, send } };
    // Both clusters would otherwise give their bucket the same ID.
    sites.far.gateway.newId();
    for (const caller of [sites.s3, sites.target]) await createBucket(caller, headers);
    return sites;
  }

  static async start(kind: Kind, headers = {}) {
    const sites = await Sites.create(kind, headers);
    await sites.configure();
    const replicator = sites.startReplicator();
    await sites.s3.put("/bucket/first", "first");
    await sites.drain();
    return Object.assign(sites, { replicator });
  }

  async runFor(durationMs: number): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += STEP_MS) {
      for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
      this.clock.advance(STEP_MS);
    }
  }

  /** Returns the time taken. */
  async runUntil(isDone: () => unknown): Promise<number> {
    for (let elapsedMs = 0; elapsedMs < 400_000; elapsedMs += STEP_MS) {
      if (await isDone()) return elapsedMs;
      await this.runFor(STEP_MS);
    }
    throw new Error(`timed out: ${JSON.stringify(await this.readReport())} ${this.alerts}`);
  }

  drain(): Promise<number> {
    return this.runUntil(() => this.isDrained());
  }

  async expectSame(): Promise<void> {
    await this.drain();
    expect(await readHistory(this.target)).toEqual(await readHistory(this.s3));
  }

  /** Skips some days, applies the target's lifecycle rules, and waits until the scrub ends or fails. */
  async scrubAfter(days: number): Promise<void> {
    await this.drain();
    await this.runFor(2_000);
    this.clock.advance(days * DAY_MS);
    await this.far.runLifecycle();
    await this.runUntil(async () => {
      const { dueAtMs = 0, error } = (await this.readReport())?.scrub ?? {};
      return error ?? dueAtMs > this.clock.wallMs();
    });
  }

  async rate() {
    return rateBucket(await this.getBucket(), await this.readReport(), this.clock.wallMs()).state;
  }

  /** Returns a function that restores a stopped cluster to its present state. */
  async saveImage({ cluster }: GatewayFixture<FakeClock>, replicator: { stop(): void }) {
    await this.runFor(3_000);
    const restore = cluster.saveImage();
    return async () => {
      await this.drain();
      await this.runFor(3_000);
      replicator.stop();
      await this.runFor(1_000);
      restore();
      await this.runFor(2_000);
      this.startReplicator();
    };
  }

  async deleteTarget(): Promise<void> {
    for (const path of await listPaths(this.target)) await this.target.delete(path);
    expect((await this.target.delete("/bucket")).status).toBe(204);
  }
}

export async function createBucket(caller: S3Caller, headers = {}, name = "bucket"): Promise<void> {
  await caller.put(`/${name}`, "", headers);
  await caller.put(`/${name}?versioning`, ENABLE_VERSIONING);
}

export async function listPaths(caller: S3Caller): Promise<string[]> {
  const listing = await caller.get("/bucket?versions");
  const ids = listing.all("VersionId");
  return listing.all("Key").map((key, index) => `/bucket/${key}?versionId=${ids[index]}`);
}

export async function readHistory(caller: S3Caller) {
  const describeVersion = async (path: string) => {
    const { status, bytes, headers } = await caller.get(path);
    const kept = /^(etag|content-type|x-amz-(meta|object-lock|server-side))/;
    return {
      key: path.split("?")[0],
      data: status === 200 ? hash("md5", bytes) : status,
      headers: Object.fromEntries(Object.entries(headers).filter(([name]) => kept.test(name))),
      tags: (await caller.get(`${path}&tagging`)).all("Value"),
    };
  };
  return await Promise.all((await listPaths(caller)).map(describeVersion));
}
