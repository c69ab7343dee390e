/** Admin API routes for users, keys, quotas, buckets, cluster health and process metrics. */

import { randomBytes } from "node:crypto";
import { Type } from "typebox";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { ListCursor } from "../../cluster/client/list-page.ts";
import type { HealthReport } from "../../cluster/message/query.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import { type BucketScanOptions, listBucketPage } from "../store/bucket-record.ts";
import type { Buckets } from "../store/buckets.ts";
import type { Quotas } from "../store/quotas.ts";
import { createKeyPair, newUser, UserError, type UserKey, withoutKey } from "../users/user.ts";
import type { UserStore } from "../users/user-store.ts";
import {
  type AdminApp,
  bucketPageView,
  bucketView,
  createdUserView,
  healthView,
  keyView,
  newKey,
  newUserBody,
  usageView,
  userChange,
  userView,
} from "./schemas.ts";

export interface UserRoutesOptions {
  readonly store: UserStore;
  readonly quotas: Quotas;
  readonly clock: Clock;
  readonly log: Log;
}

const userParams = Type.Object({ user: Type.String({ description: "User name or ID." }) });
const keyParams = Type.Object({ ...userParams.properties, accessKey: Type.String() });
const noContent = Type.Null({ description: "Done." });

export function addUserRoutes(app: AdminApp, options: UserRoutesOptions): void {
  const { store, quotas, clock, log } = options;
  addKeyRoutes(app, options);
  app.get(
    "/v1/users",
    { schema: { summary: "List users", response: { 200: { type: "array", items: userView } } } },
    () => store.list(({ message }) => log.error(message)),
  );
  app.post(
    "/v1/users",
    {
      schema: {
        summary: "Create a user with one key pair",
        body: newUserBody,
        response: { 201: createdUserView },
      },
    },
    async ({ body }, reply) => {
      const key = createKey(body, clock);
      const created = newUser({ ...body, createdMs: key.createdMs, keys: [key] });
      const user = await store.create(created, { reuseId: body.reuseId === true });
      reply.status(201);
      return { ...user, accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.get(
    "/v1/users/:user",
    { schema: { summary: "Get a user", params: userParams, response: { 200: userView } } },
    ({ params: { user } }) => store.get(user),
  );
  app.patch(
    "/v1/users/:user",
    {
      schema: {
        summary: "Update a user",
        params: userParams,
        body: userChange,
        response: { 200: userView },
      },
    },
    ({ params: { user }, body }) => store.update(user, (current) => ({ ...current, ...body })),
  );
  app.delete(
    "/v1/users/:user",
    {
      schema: {
        summary: "Delete a user and its keys, but not its buckets",
        params: userParams,
        response: { 204: noContent },
      },
    },
    async ({ params: { user } }, reply) => {
      await store.remove(user);
      return reply.status(204).send();
    },
  );
  app.get(
    "/v1/users/:user/usage",
    {
      schema: {
        summary: "Get the total usage of a user's buckets",
        params: userParams,
        response: { 200: usageView },
      },
    },
    async ({ params: { user } }) => await quotas.totalUsage((await store.get(user)).id),
  );
}

function addKeyRoutes(app: AdminApp, { store, clock }: UserRoutesOptions): void {
  app.post(
    "/v1/users/:user/keys",
    {
      schema: {
        summary: "Add a key pair to a user",
        params: userParams,
        body: newKey,
        response: { 201: keyView },
      },
    },
    async ({ params: { user }, body }, reply) => {
      const key = createKey(body, clock);
      await store.update(user, (current) => ({ ...current, keys: [...current.keys, key] }));
      reply.status(201);
      return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.delete(
    "/v1/users/:user/keys/:accessKey",
    {
      schema: {
        summary: "Revoke an access key",
        params: keyParams,
        response: { 204: noContent },
      },
    },
    async ({ params: { user, accessKey } }, reply) => {
      await store.update(user, (current) => {
        const updated = withoutKey(current, accessKey);
        if (updated !== undefined) return updated;
        throw new UserError("NOT_FOUND", `user ${current.name} has no access key ${accessKey}`);
      });
      return reply.status(204).send();
    },
  );
}

function createKey(
  { accessKey, secretKey }: { readonly accessKey?: string; readonly secretKey?: string },
  clock: Clock,
): UserKey {
  return createKeyPair({
    accessKey,
    secretKey,
    createdMs: Math.floor(clock.wallMs()),
    randomBytes,
  });
}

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

function formatCursor({ seed, pgCursor }: ListCursor): string {
  return `${seed}.${Buffer.from(pgCursor ?? []).toString("hex")}`;
}

function parseCursor(text = ""): ListCursor | undefined {
  const [, seed, hex = ""] = CURSOR.exec(text) ?? [];
  if (seed === undefined) return undefined;
  return { seed: Number(seed), pgCursor: hex === "" ? undefined : Buffer.from(hex, "hex") };
}
