/** The compiler checks that the registry lists every derived secret. These tests check the rest. */
import { expect, test } from "vitest";
import { SECRET_REGISTRY } from "../../../admin/operations/secret-registry.ts";
import { deriveRoleSecrets, type SecretName } from "../../../cluster/auth/secrets.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { readTree } from "../../support/structure.ts";

test("a gateway keeps only the secrets that are listed as inherited", () => {
  const { before, retire } = rotationStages();
  const unchanged = [...deriveRoleSecrets(before.clusterKey, "gateway")].flatMap(([name, value]) =>
    equalBytes(value, retire.secret(name as SecretName)) ? [name] : [],
  );
  const inherited = Object.entries(SECRET_REGISTRY).filter(([, value]) => value === "inherited");
  expect(unchanged).toEqual(inherited.map(([name]) => name));
});

test("no feature bypasses the registry by using the cluster key as a secret", () => {
  const primitive = /\b(?:createHmac|createCipheriv|hkdfSync|sealGcm|wrapKey|deriveKey)\(/;
  const users = [...readTree()].filter(
    ([path, text]) =>
      /^(?!test\/|bench\/).*\.ts$/.test(path) &&
      /\bclusterKey\b/.test(text) &&
      primitive.test(text),
  );
  expect(users.map(([path]) => path).toSorted()).toEqual([
    "cluster/auth/secrets.ts",
    "cluster/coordination/credential-store.ts",
    "cluster/wire/handshake.ts",
  ]);
});
