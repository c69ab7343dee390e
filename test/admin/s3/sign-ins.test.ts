import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import {
  findRefusal,
  MAX_SIGN_INS_PER_USER,
  OIDC_LIFETIME_MS,
  type SignIn,
  SignIns,
} from "../../../admin/s3/sign-ins.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll, { withController: false });
const key = { accessKey: "k", secretKey: new Secret("secret"), createdMs: 0 };
const user = newUser({
  name: "ann",
  role: "admin",
  createdMs: 0,
  keys: [key],
  apiKeys: [{ accessKey: "k", secretHash: "hash", createdMs: 0 }],
  oidc: { issuer: "https://a.test", subject: "1" },
});

/** Returns a function that tells whether the session is valid after a change of the user. */
async function startSession(method: SignIn["method"]) {
  const signIns = new SignIns(cluster.client, cluster.keyring, REAL_MACHINE);
  const token = await signIns.create("session", { user, method, source: "k" });
  return async (changes?: Partial<User>) =>
    (await signIns.verify("session", token, { byId: () => ({ ...user, ...changes }) })) !==
    undefined;
}

test.each<[SignIn["method"], Partial<User>]>([
  ["link", { createdMs: 1 }],
  ["link", { isSuspended: true }],
  ["apiKey", { apiKeys: [] }],
  ["oidc", { oidc: undefined }],
  ["s3Key", { keys: [] }],
])("a session from %s ends with %o", async (method, changes) => {
  const isValid = await startSession(method);
  expect([await isValid(), await isValid(changes)]).toEqual([true, false]);
});

test("an admin's S3 key cannot end the admin's session", async () => {
  const [isLinkValid, isKeyValid] = [await startSession("link"), await startSession("s3Key")];
  for (let count = 0; count < 2 * MAX_SIGN_INS_PER_USER; count++) await startSession("s3Key");
  expect([await isLinkValid({ keys: [] }), await isKeyValid()]).toEqual([true, false]);
});

test("resuming a user does not revive its sessions", async () => {
  const isValid = await startSession("link");
  await cluster.out("user", "create", "ann");
  for (const flag of ["--suspend", "--no-suspend"]) await cluster.out("user", "set", "ann", flag);
  expect(await isValid()).toBe(false);
});

test("an OIDC session expires before others do", async () => {
  const [isLinkValid, isOidcValid] = [await startSession("link"), await startSession("oidc")];
  const wallMs = vi
    .spyOn(cluster.client.clock, "wallMs")
    .mockReturnValue(Date.now() + OIDC_LIFETIME_MS);
  onTestFinished(() => wallMs.mockRestore());
  expect([await isLinkValid(), await isOidcValid()]).toEqual([true, false]);
});

test("a key that reads all buckets cannot sign in", () => {
  const keys = [{ ...key, readsAllBuckets: true }];
  expect(findRefusal({ user: { ...user, keys }, method: "s3Key", source: "k" })).toBeDefined();
});
