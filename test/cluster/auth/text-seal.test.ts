import { expect, test } from "vitest";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { deriveChapKeys } from "../../../cluster/auth/secrets.ts";
import { TextSeal } from "../../../cluster/auth/text-seal.ts";
import { rotationStages } from "./credential-fixture.ts";

const { before, accept, switched, retire } = rotationStages();
const sealOf = (keyring: Keyring, features = ["safe-recovery"]) =>
  new TextSeal(deriveChapKeys(keyring), () => new Set(features));

test("secrets stay readable for earlier builds until the feature is enabled", () => {
  const seal = sealOf(before, []);
  expect([seal.seal("a"), seal.reseal("a")]).toEqual(["a", "a"]);
  const stored = sealOf(before).seal("a");
  expect([seal.open(stored), sealOf(switched, []).reseal(stored)]).toEqual(["a", stored]);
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
