/**
 * Operations on the caller's own S3 keys. The admin API accepts no credentials with a policy
 * (invariant G16), so a caller already has all the rights of a key that it creates here.
 *
 * These call `run` of the admin operations directly, which skips those operations' role checks.
 * Always pass the caller's own ID as `user`, and do not forward other fields, such as
 * `readsAllBuckets`.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { json, text } from "../view/json-schema.ts";
import { keyScope, keyView, policyText, userView } from "../view/schemas.ts";
import { createAccessKey, getUser, removeAccessKey } from "./users.ts";

const allow = ["apiAdmin", "apiUser"] as const;

export const getAccount = defineOperation({
  name: "account.get",
  summary: "Get your own user",
  allow,
  input: {},
  output: userView,
  run: (context) => getUser.run(context, { user: callerId(context) }),
  audit: "read-only",
});

export const createOwnKey = defineOperation({
  name: "account.key.create",
  summary: "Add a key pair to your own user",
  allow,
  input: json.partial({ scope: keyScope, policy: policyText }),
  output: keyView,
  run: (context, { scope, policy }) =>
    createAccessKey.run(context, { user: callerId(context), scope, policy }),
  audit: (_, { name, accessKey }) => `added access key ${accessKey} to user ${name}`,
});

export const removeOwnKey = defineOperation({
  name: "account.key.remove",
  summary: "Revoke one of your own access keys",
  allow,
  input: { accessKey: text },
  output: "internal",
  run: (context, { accessKey }) =>
    removeAccessKey.run(context, { user: callerId(context), accessKey }),
  audit: ({ accessKey }, { name }) => `revoked access key ${accessKey} of user ${name}`,
});

function callerId({ caller }: OperationContext): string {
  return assertDefined(caller.userId, "the user who called the admin API");
}
