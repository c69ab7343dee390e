/** A bucket in an in-memory cluster, with replicators that send it to any S3 server. */
import { randomBytes } from "node:crypto";
import { onTestFinished } from "vitest";
import type { S3ClientOptions } from "../../../client/s3/s3-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { pause } from "../../../cluster/base/waiters.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { connectRemote, type Remote } from "../../../gateway/remotes/remote.ts";
import { Replicator } from "../../../gateway/replication/replicator.ts";
import { verifyReplica } from "../../../gateway/replication/verify.ts";
import { configureReplication } from "../../../gateway/service/sites.ts";
import { retryOnConflict } from "../../../gateway/service-error.ts";
import { type Replication, readReplication } from "../../../gateway/store/bucket-replication.ts";
import { readBacklog } from "../../../gateway/store/pending-versions.ts";
import { ReplicationBoard } from "../../../gateway/store/replication-status.ts";
import { GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import { completionXml } from "../s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

export const WITH_LOCK = { "x-amz-bucket-object-lock-enabled": "true" };

export const taggingOf = (value: string) =>
  `<Tagging><TagSet><Tag><Key>k</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
export const retentionUntil = (year: number) =>
  `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>${year}-01-01T00:00:00Z</RetainUntilDate></Retention>`;

export class ReplicatedBucket<Time extends Clock> extends GatewayFixture<Time> {
  readonly s3 = this.caller();
  readonly index = { client: this.gateway.client, pool: INDEX_POOL };
  remote: Remote = {
    id: "1",
    name: "far",
    url: "http://s3.test",
    region: "us-east-1",
    accessKey: "alice",
    secretKey: new Secret("alice"),
    grants: [],
  };
  clientOptions: Partial<S3ClientOptions> = {};
  /** The details of the health check in the latest run of the job. */
  alerts: readonly string[] = [];
  readonly #link = {
    remotes: { get: async () => this.remote },
    connect: (remote: Remote) =>
      connectRemote(remote, {
        clock: this.clock,
        random: Math.random,
        maxAttempts: 1,
        ...this.clientOptions,
      }),
  };

  getBucket(name = "bucket") {
    return this.gateway.buckets.get({ tenant: "", name });
  }

  configure(changes: Partial<Replication> = {}, name = "bucket"): Promise<void> {
    const rules = [{ prefix: "", tags: [], copiesDeleteMarkers: true }];
    const target = { remote: this.remote, bucket: "bucket", isByOperator: true };
    const replication = { ...target, rules, document: new Uint8Array(), ...changes };
    return retryOnConflict(async () =>
      configureReplication(
        { ...this.gateway, randomBytes },
        await this.getBucket(name),
        replication,
      ),
    );
  }

  /** Runs the replication job on a new gateway. */
  startReplicator(
    dayMs = this.gateway.dayMs,
    onFinished: (stop: () => void) => void = onTestFinished,
  ) {
    const gateway = this.startGateway();
    const replicator = new Replicator({ ...gateway, ...this.#link, pool: INDEX_POOL, dayMs });
    const lifetime = new AbortController();
    const { signal } = lifetime;
    const repeat = async () => {
      for (; !signal.aborted; await pause(this.clock, 1_000, signal)) {
        const alerts = new JobAlerts();
        await replicator.run(signal, alerts);
        this.alerts = alerts.all.flatMap(({ details }) => details);
      }
    };
    void repeat();
    const stop = () => lifetime.abort();
    onFinished(stop);
    return { stop, client: gateway.client };
  }

  async readReport() {
    const bucket = await this.getBucket();
    const { epoch } = assertDefined(readReplication(bucket), "the configuration");
    return await new ReplicationBoard(this.index).read(bucket.id, epoch);
  }

  async isDrained(): Promise<boolean> {
    const { versions, isBackfilling } = await readBacklog(await this.getBucket());
    return versions === 0 && !isBackfilling;
  }

  async statusOf(key: string) {
    return (await this.s3.head(`/bucket/${key}`)).headers["x-amz-replication-status"];
  }

  async verify() {
    return await verifyReplica(
      { ...this.gateway, ...this.#link, index: this.index },
      await this.getBucket(),
    );
  }

  async upload(key: string, bodies: readonly Uint8Array[]): Promise<void> {
    const id = (await this.s3.post(`/bucket/${key}?uploads`)).one("UploadId");
    const path = `/bucket/${key}?uploadId=${id}`;
    const parts = [];
    for (const [index, body] of bodies.entries()) {
      const { etag } = await this.s3.put(`${path}&partNumber=${index + 1}`, body);
      parts.push({ number: index + 1, etag });
    }
    await this.s3.post(path, completionXml(parts));
  }
}
