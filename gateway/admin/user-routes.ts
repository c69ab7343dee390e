/** Users, their keys, quotas and usage. */
import { randomBytes } from "node:crypto";
import { Type } from "typebox";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { Quotas } from "../store/quotas.ts";
import { keyPair } from "../users/key-pair.ts";
import { newUser, UserError, type UserKey, withoutKey } from "../users/user.ts";
import type { UserStore } from "../users/user-store.ts";
import type { AdminApp } from "./admin-app.ts";
import {
  keyView,
  madeUserView,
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

const ofUser = Type.Object({ user: Type.String({ description: "Its name or id." }) });
const ofKey = Type.Object({ ...ofUser.properties, accessKey: Type.String() });
const nothing = Type.Null({ description: "Done." });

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
        summary: "Make a user with a key",
        body: newUserBody,
        response: { 201: madeUserView },
      },
    },
    async ({ body }, reply) => {
      const key = keyOf(body, clock);
      const made = newUser({ ...body, createdMs: key.createdMs, keys: [key] });
      const user = await store.create(made, { reuseId: body.reuseId === true });
      reply.status(201);
      return { ...user, accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.get(
    "/v1/users/:user",
    { schema: { summary: "Show a user", params: ofUser, response: { 200: userView } } },
    ({ params: { user } }) => store.get(user),
  );
  app.patch(
    "/v1/users/:user",
    {
      schema: {
        summary: "Change a user",
        params: ofUser,
        body: userChange,
        response: { 200: userView },
      },
    },
    ({ params: { user }, body }) => store.update(user, (one) => ({ ...one, ...body })),
  );
  app.delete(
    "/v1/users/:user",
    {
      schema: {
        summary: "Remove a user and all its keys, and leave its buckets to nobody",
        params: ofUser,
        response: { 204: nothing },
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
        summary: "Say what all buckets of a user hold together",
        params: ofUser,
        response: { 200: usageView },
      },
    },
    async ({ params: { user } }) => await quotas.sumOf((await store.get(user)).id),
  );
}

function addKeyRoutes(app: AdminApp, { store, clock }: UserRoutesOptions): void {
  app.post(
    "/v1/users/:user/keys",
    {
      schema: {
        summary: "Give a user a further key",
        params: ofUser,
        body: newKey,
        response: { 201: keyView },
      },
    },
    async ({ params: { user }, body }, reply) => {
      const key = keyOf(body, clock);
      await store.update(user, (one) => ({ ...one, keys: [...one.keys, key] }));
      reply.status(201);
      return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.delete(
    "/v1/users/:user/keys/:accessKey",
    {
      schema: {
        summary: "Take a key back: from now on it opens nothing",
        params: ofKey,
        response: { 204: nothing },
      },
    },
    async ({ params: { user, accessKey } }, reply) => {
      await store.update(user, (one) => {
        const left = withoutKey(one, accessKey);
        if (left !== undefined) return left;
        throw new UserError("NOT_FOUND", `${one.name} has no access key ${accessKey}`);
      });
      return reply.status(204).send();
    },
  );
}

function keyOf(
  { accessKey, secretKey }: { readonly accessKey?: string; readonly secretKey?: string },
  clock: Clock,
): UserKey {
  return keyPair({ accessKey, secretKey, createdMs: Math.floor(clock.wallMs()), randomBytes });
}
