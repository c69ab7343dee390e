/**
 * Differential test of invariant G13. Whatever a Swift request changes or discloses, the same
 * credential must be able to change or read over S3, in a second cluster with the same state.
 */
import { expect, test } from "vitest";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { EFFECT_KINDS, type Effect, findChanges, findDisclosures } from "./effects.ts";
import { BASIC_SCENARIOS, generateScenario, type Scenario, swiftRequests } from "./scenario.ts";
import { type Allowances, buildWorld, readState, send } from "./world.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG === "1" ? 1_000 : 20 }, (_, seed) => seed);

/** What a container ACL grants, according to docs/reference/swift-compatibility.md. */
function aclAllowances({ containerAcl, user }: Scenario, kind: Effect["kind"]): Allowances {
  if (containerAcl === "read")
    return { box: ["s3:GetObject", "s3:ListBucket", "s3:ListBucketVersions"] };
  if (containerAcl !== "write" || user !== "bob") return {};
  if (kind === "archive") return { box: ["s3:GetObject"], vault: ["s3:PutObject"] };
  return {
    box: ["s3:PutObject", "s3:DeleteObject", ...(kind === "amend" ? ["s3:GetObject"] : [])],
  };
}

/** Sends each Swift request to the initial state. Returns the distinct effects, with their causes. */
async function observeSwift(scenario: Scenario) {
  const effects = new Map<string, Effect & { readonly cause: string }>();
  let world = await buildWorld(scenario);
  const before = await readState(world.fixture);
  for (const request of swiftRequests(world.oldId)) {
    const response = await send(world.swift, request);
    expect(world.fixture.errors).toEqual([]);
    const changes = ["GET", "HEAD"].includes(request[0])
      ? []
      : [...findChanges(before, await readState(world.fixture))];
    for (const effect of [...changes, ...findDisclosures(before, response)]) {
      effects.set(JSON.stringify(effect), {
        ...effect,
        cause: JSON.stringify(request.slice(0, 3)),
      });
    }
    if (changes.length > 0) world = await buildWorld(scenario);
  }
  return [...effects.values()];
}

async function isAllowedOverS3(s3: S3Caller, effect: Effect): Promise<boolean> {
  for (const request of effect.equivalents) {
    const { status, outcome } = await send(s3, request);
    // Emptying the bucket is a separate effect.
    if (status < 300 || outcome === "409 BucketNotEmpty") return true;
  }
  return false;
}

async function expectParity(scenario: Scenario): Promise<void> {
  const violations = [];
  const build = (kind: Effect["kind"]) => buildWorld(scenario, aclAllowances(scenario, kind));
  const unchanged = await build("read");
  for (const effect of await observeSwift(scenario)) {
    const { kind } = effect;
    const { s3 } = ["read", "list", "count"].includes(kind) ? unchanged : await build(kind);
    if (!(await isAllowedOverS3(s3, effect))) violations.push(effect);
  }
  expect(violations, JSON.stringify(scenario)).toEqual([]);
}

test.each(BASIC_SCENARIOS)("G13: Swift achieves no more than S3 with %j", expectParity);

test.each(SEEDS)("G13: Swift achieves no more than S3 with seed %i", (seed) =>
  expectParity(generateScenario(seed)),
);

test("observes every kind of effect for the owner, and none for a stranger", async () => {
  const scenario = { history: "x-versions-location", bucketPolicy: [] } as const;
  const effects = await observeSwift({ user: "alice", ...scenario });
  expect(new Set(effects.map(({ kind }) => kind))).toEqual(new Set(EFFECT_KINDS));
  expect(await observeSwift({ user: "bob", ...scenario })).toEqual([]);
});
