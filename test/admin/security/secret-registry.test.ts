/** The compiler checks that the registry lists every derived secret. These tests check the rest. */
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import type { Session } from "../../../admin/core/context.ts";
import { createRgwSeal, openUsers } from "../../../admin/s3/users.ts";
import { SECRET_REGISTRY } from "../../../admin/security/secret-registry.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { deriveRoleSecrets, type SecretName } from "../../../cluster/auth/secrets.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { newUser } from "../../../gateway/users/user.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { readTree } from "../../harness/structure.ts";

test("a gateway keeps only the secrets that are listed as inherited", () => {
  const { before, retire } = rotationStages();
  const unchanged = [...deriveRoleSecrets(before.clusterKey, "gateway")].flatMap(([name, value]) =>
    equalBytes(value, retire.secret(name as SecretName)) ? [name] : [],
  );
  const inherited = Object.entries(SECRET_REGISTRY).filter(([, value]) => value === "inherited");
  expect(unchanged).toEqual(inherited.map(([name]) => name));
});

test("no feature bypasses the registry by using the cluster key as a secret", () => {
  const primitive =
    /\b(?:createHmac|createCipheriv|hkdfSync|sealGcm|sealRecord|wrapKey|deriveKey)\(/;
  const users = [...readTree()].filter(
    ([path, text]) =>
      /^(?!test\/|bench\/).*\.ts$/.test(path) &&
      /\bclusterKey\b/.test(text) &&
      primitive.test(text),
  );
  expect(users.map(([path]) => path).toSorted()).toEqual([
    "cluster/auth/disk-keys.ts", // Uses only the registered secret `diskRecovery`.
    "cluster/auth/secrets.ts",
    "cluster/coordination/credential-store.ts",
    "cluster/wire/handshake.ts",
  ]);
});

describe("resealing users", () => {
  const cluster = KelpCluster.use(beforeEach, { withController: false });

  test("keeps the secret of an RGW admin key readable", async () => {
    const { before, switched, retire } = rotationStages();
    const sessionOf = (keyring: Keyring) =>
      ({ client: cluster.client, keyring, machine: REAL_MACHINE }) as Session;
    const rgwSecret = createRgwSeal(before).seal("secret");
    const apiKeys = [{ accessKey: "key", secretHash: "", createdMs: 0, rgwSecret }];
    await openUsers({ session: sessionOf(before) }).create(
      newUser({ name: "cloud", createdMs: 0, apiKeys }),
    );
    assert(typeof SECRET_REGISTRY.userRecords === "function", "users must be resealed");
    await SECRET_REGISTRY.userRecords(sessionOf(switched));
    const [key] = (await openUsers({ session: sessionOf(retire) }).get("cloud")).apiKeys;
    expect(createRgwSeal(retire).open(key?.rgwSecret)).toBe("secret");
  });

  test("continues after a user that was removed since the listing", async () => {
    const { before, switched, retire } = rotationStages();
    const sessionOf = (keyring: Keyring) =>
      ({ client: cluster.client, keyring, machine: REAL_MACHINE }) as Session;
    const bob = await openUsers({ session: sessionOf(before) }).create(
      newUser({ name: "bob", createdMs: 0 }),
    );
    const list = vi
      .spyOn(UserStore.prototype, "list")
      .mockResolvedValue([newUser({ name: "ann", createdMs: 0 }), bob]);
    onTestFinished(() => list.mockRestore());
    assert(typeof SECRET_REGISTRY.userRecords === "function", "users must be resealed");
    await SECRET_REGISTRY.userRecords(sessionOf(switched));
    expect(await openUsers({ session: sessionOf(retire) }).get("bob")).toEqual(bob);
  });
});
