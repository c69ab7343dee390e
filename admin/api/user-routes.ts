/** Admin API routes for users, their keys, their policies and their quotas. */
import { randomBytes } from "node:crypto";
import type { FastifyRequest } from "fastify";
import { Type } from "typebox";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { compactIdentityPolicy } from "../../gateway/s3/access/identity-policy.ts";
import {
  createKeyPair,
  MAX_KEY_POLICY_BYTES,
  MAX_USER_POLICY_BYTES,
  newUser,
  type User,
  type UserKey,
  withoutKey,
  withPolicy,
} from "../../gateway/users/user.ts";
import {
  createdUserView,
  keyView,
  newKey,
  newUserBody,
  policyBody,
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
      const policy = checkPolicy(body.policy, MAX_USER_POLICY_BYTES);
      const created = newUser({ ...body, policy, createdMs: key.createdMs, keys: [key] });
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
  addPolicyRoutes(routes);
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
      const policy = checkPolicy(request.body.policy, MAX_KEY_POLICY_BYTES);
      const key = { ...createKey(request.body), policy };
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
      const { name } = await store.update(
        user,
        (current) => withoutKey(current, accessKey) ?? throwNoSuchKey(current, accessKey),
      );
      await audit(request, `revoked access key ${accessKey} of user ${name}`);
      return reply.status(204).send(null);
    },
  );
}

function addPolicyRoutes({ app, context, audit }: RouteContext): void {
  const change = async (
    request: FastifyRequest & { params: { user: string; accessKey?: string } },
    text: string | undefined,
  ): Promise<UserView> => {
    const { accessKey } = request.params;
    const maxBytes = accessKey === undefined ? MAX_USER_POLICY_BYTES : MAX_KEY_POLICY_BYTES;
    const policy = checkPolicy(text, maxBytes);
    const user = await context.userStore.update(
      request.params.user,
      (current) => withPolicy(current, accessKey, policy) ?? throwNoSuchKey(current, accessKey),
    );
    const owner = `${accessKey === undefined ? "" : `access key ${accessKey} of `}user ${user.name}`;
    await audit(request, `${policy === undefined ? "removed" : "set"} the policy of ${owner}`);
    return toUserView(user);
  };
  for (const [path, owner, pathParams] of [
    ["/v1/users/:user/policy", "a user", params],
    ["/v1/users/:user/keys/:accessKey/policy", "an access key", keyParams],
  ] as const) {
    const schema = { params: pathParams, response: { 200: userView } };
    app.put(
      path,
      { schema: { summary: `Set the policy of ${owner}`, body: policyBody, ...schema } },
      (request) => change(request, request.body.policy),
    );
    app.delete(
      path,
      { schema: { summary: `Remove the policy of ${owner}`, ...schema } },
      (request) => change(request, undefined),
    );
  }
}

/** Returns the text to store. */
function checkPolicy(text: string | undefined, maxBytes: number): string | undefined {
  return text === undefined ? undefined : compactIdentityPolicy(text, maxBytes);
}

function throwNoSuchKey({ name }: User, accessKey: string | undefined): never {
  throw new OperationError("NOT_FOUND", `user ${name} has no access key ${accessKey}`);
}

/** Omits the secret keys. */
function toUserView({ keys, ...user }: User): UserView {
  return { ...user, keys: keys.map(({ secretKey: _, ...key }) => key) };
}

function createKey({ accessKey, secretKey }: { accessKey?: string; secretKey?: string }): UserKey {
  return createKeyPair({ accessKey, secretKey, createdMs: Date.now(), randomBytes });
}
