import { expect, test } from "vitest";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { deriveChapKeys } from "../../../cluster/auth/secrets.ts";
import { TextSeal } from "../../../cluster/auth/text-seal.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { rotationStages } from "./credential-fixture.ts";

const { before, accept, switched, retire } = rotationStages();
const sealOf = (keyring: Keyring) => new TextSeal(deriveChapKeys(keyring), REAL_MACHINE);

test("a plaintext secret of an earlier build is read, and encrypted by a reseal", () => {
  const seal = sealOf(before);
  const stored = seal.reseal("a");
  expect(stored).not.toBe("a");
  expect([seal.open("a"), seal.open(stored)]).toEqual(["a", "a"]);
});

test("a resealed secret needs only the new cluster key", () => {
  const stored = sealOf(switched).reseal(sealOf(before).seal("é"));
  expect([before, accept, retire].map((each) => sealOf(each).open(stored))).toEqual([
    undefined,
    "é",
    "é",
  ]);
});

test("a value that cannot be decrypted is kept, but is no secret", () => {
  const seal = sealOf(before);
  for (const stored of ["\0", seal.seal("a").slice(0, -4), sealOf(retire).seal("a")])
    expect([seal.open(stored), seal.reseal(stored)]).toEqual([undefined, stored]);
});
