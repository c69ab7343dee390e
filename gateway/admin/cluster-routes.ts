/** Admin API routes for buckets, cluster health and process metrics. */
import { Type } from "typebox";
import type { HealthReport } from "../../cluster/message/query.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import {
  type BucketCursor,
  type BucketScanOptions,
  listBucketPage,
} from "../store/bucket-record.ts";
import type { Buckets } from "../store/buckets.ts";
import { type AdminApp, bucketPageView, bucketView, healthView } from "./schemas.ts";

export interface ClusterRoutesOptions {
  readonly buckets: Buckets;
  readonly listing: BucketScanOptions;
  readonly metrics: Metrics;
  /** Rejects with TIMEOUT if no controller responds. */
  readonly health: () => Promise<HealthReport>;
}

const CURSOR = /^(\d{1,9})\.((?:[0-9a-f]{2})*)$/;
const page = Type.Object({
  after: Type.Optional(
    Type.String({ pattern: CURSOR.source, description: "The `next` value of the previous page." }),
  ),
});
const tenantQuery = Type.Object({ tenant: Type.String({ default: "" }) });

export function addClusterRoutes(app: AdminApp, options: ClusterRoutesOptions): void {
  const { buckets, listing, metrics, health } = options;
  app.get(
    "/v1/buckets",
    {
      schema: {
        summary: "List all buckets, in unspecified order",
        description: "A page can be empty even if more pages follow.",
        querystring: page,
        response: { 200: bucketPageView },
      },
    },
    async ({ query: { after } }) => {
      const { buckets: found, cursor } = await listBucketPage(listing, parseCursor(after));
      return { buckets: found, next: cursor && formatCursor(cursor) };
    },
  );
  app.get(
    "/v1/buckets/:bucket",
    {
      schema: {
        summary: "Get a bucket and its usage",
        params: Type.Object({ bucket: Type.String() }),
        querystring: tenantQuery,
        response: { 200: bucketView },
      },
    },
    async ({ params: { bucket: name }, query: { tenant } }) => {
      const bucket = await buckets.get({ tenant, name });
      return { ...bucket, usage: await buckets.usage(bucket) };
    },
  );
  app.get(
    "/v1/health",
    { schema: { summary: "Get cluster health", response: { 200: healthView } } },
    health,
  );
  app.get(
    "/v1/metrics",
    {
      schema: {
        summary: "Get the metrics of this gateway in Prometheus format",
        response: { 200: Type.String() },
      },
    },
    async (_request, reply) => {
      const { contentType, text } = await metrics.expose();
      return reply.type(contentType).send(text);
    },
  );
}

function formatCursor({ seed, pgCursor }: BucketCursor): string {
  return `${seed}.${Buffer.from(pgCursor ?? []).toString("hex")}`;
}

function parseCursor(text = ""): BucketCursor | undefined {
  const [, seed, hex = ""] = CURSOR.exec(text) ?? [];
  if (seed === undefined) return undefined;
  return { seed: Number(seed), pgCursor: hex === "" ? undefined : Buffer.from(hex, "hex") };
}
