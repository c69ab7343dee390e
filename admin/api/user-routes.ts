/** Admin API routes for users, their keys and their quotas. */
import { randomBytes } from "node:crypto";
import { Type } from "typebox";
import {
  createKeyPair,
  newUser,
  type User,
  UserError,
  type UserKey,
  withoutKey,
} from "../../gateway/users/user.ts";
import {
  createdUserView,
  keyView,
  newKey,
  newUserBody,
  type UserView,
  usageView,
  userChange,
  userView,
} from "../view/schemas.ts";
import { NO_CONTENT, type RouteContext } from "./routing.ts";

const params = Type.Object({ user: Type.String({ description: "User name or ID." }) });
const keyParams = Type.Object({ ...params.properties, accessKey: Type.String() });

export function addUserRoutes(routes: RouteContext): void {
  const { app, context, audit } = routes;
  const { userStore: store } = context;
  const response = { 200: userView };
  app.get(
    "/v1/users",
    { schema: { summary: "List users", response: { 200: Type.Array(userView) } } },
    async () => {
      const users = await store.list(({ message }) => context.options.log.error(message));
      return users.map(toUserView);
    },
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
    async (request, reply) => {
      const { body } = request;
      const key = createKey(body);
      const created = newUser({ ...body, createdMs: key.createdMs, keys: [key] });
      const user = await store.create(created, { reuseId: body.reuseId === true });
      await audit(request, `created ${user.isAdmin ? "admin " : ""}user ${user.name}`);
      reply.status(201);
      return { ...toUserView(user), accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.get(
    "/v1/users/:user",
    { schema: { summary: "Get a user", params, response } },
    async (request) => toUserView(await store.get(request.params.user)),
  );
  app.patch(
    "/v1/users/:user",
    { schema: { summary: "Update a user", params, body: userChange, response } },
    async (request) => {
      const { body } = request;
      const user = await store.update(request.params.user, (current) => ({ ...current, ...body }));
      await audit(request, `changed user ${user.name}: ${JSON.stringify(body)}`);
      return toUserView(user);
    },
  );
  const summary = "Delete a user and its keys, but not its buckets";
  app.delete(
    "/v1/users/:user",
    { schema: { summary, params, response: NO_CONTENT } },
    async (request, reply) => {
      await store.remove(request.params.user);
      await audit(request, `removed user ${request.params.user}`);
      return reply.status(204).send(null);
    },
  );
  addKeyAndUsageRoutes(routes);
}

function addKeyAndUsageRoutes({ app, context, audit }: RouteContext): void {
  const { userStore: store } = context;
  app.get(
    "/v1/users/:user/usage",
    {
      schema: {
        summary: "Get the total usage of a user's buckets",
        params,
        response: { 200: usageView },
      },
    },
    async (request) => {
      const { id } = await store.get(request.params.user);
      return await (await context.openStorage()).quotas.totalUsage(id);
    },
  );
  app.post(
    "/v1/users/:user/keys",
    {
      schema: {
        summary: "Add a key pair to a user",
        params,
        body: newKey,
        response: { 201: keyView },
      },
    },
    async (request, reply) => {
      const key = createKey(request.body);
      const add = (current: User) => ({ ...current, keys: [...current.keys, key] });
      const { name } = await store.update(request.params.user, add);
      await audit(request, `added access key ${key.accessKey} to user ${name}`);
      reply.status(201);
      return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    },
  );
  app.delete(
    "/v1/users/:user/keys/:accessKey",
    { schema: { summary: "Revoke an access key", params: keyParams, response: NO_CONTENT } },
    async (request, reply) => {
      const { user, accessKey } = request.params;
      const { name } = await store.update(user, (current) => {
        const updated = withoutKey(current, accessKey);
        if (updated !== undefined) return updated;
        throw new UserError("NOT_FOUND", `user ${current.name} has no access key ${accessKey}`);
      });
      await audit(request, `revoked access key ${accessKey} of user ${name}`);
      return reply.status(204).send(null);
    },
  );
}

/** Omits the secret keys. */
function toUserView({ keys, ...user }: User): UserView {
  return { ...user, keys: keys.map(({ accessKey, createdMs }) => ({ accessKey, createdMs })) };
}

function createKey({ accessKey, secretKey }: { accessKey?: string; secretKey?: string }): UserKey {
  return createKeyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
}
