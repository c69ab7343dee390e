/** Applies mutated files to an in-memory cluster. */
import { ok } from "node:assert";
import { parse, stringify } from "yaml";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { SerialQueue } from "../../../cluster/base/waiters.ts";
import { type MemoryCluster, startMemoryCluster } from "../../admin/apply/memory-cluster.ts";
import { mutateField, mutateText, oneOf, replaceOne } from "./mutate.ts";
import type { System } from "./runner.ts";
import { type Trial, trialTarget } from "./trial.ts";

/** The other trials are dry runs, because each applied file makes the later ones slower. */
const APPLIED_SHARE = 0.05;
const SYNTAX = [
  "&a ",
  "*a ",
  "!!set ",
  "!x ",
  "? ",
  "<<: ",
  "- ",
  "[",
  "{",
  "|\n",
  "\t",
  "\n---\n",
];

const declareStorage = (name: string) => `users:
  ${name}:
    groups: &groups [staff]
    quota: 1G
    policy: { Statement: { Effect: Allow, Action: "s3:*", Resource: "*" } }
    keys:
      - { accessKey: ${name}, secretKey: { env: a-long-secret } }
  ${name}-admin: { role: admin, groups: *groups, email: ${name}@example.com }
buckets:
  ${name}:
    owner: ${name}
    versioning: true
    history: 1h
    maxObjects: 5
    grants:
      - { group: staff, access: read, prefix: a/ }
    lifecycle:
      - { prefix: tmp/, days: 3 }
volumes:
  ${name}: { size: 1M, history: 1h, requestRate: 9, clients: { vm: write } }
fileSystems:
  ${name}: { clients: [10.0.0.0/24], quota: 1G, readOnly: true }
`;

/** These would contact other servers, so they are only planned. */
const OTHER_SERVERS = `remotes:
  vault: { url: "https://vault.test", accessKey: { env: a }, secretKey: { env: b } }
backups: { target: vault/backups, every: 1h, keep: 7d, exclude: ["fs:a"] }
alerts:
  chat: { url: { env: "slack+https://chat.test/a" }, password: { env: c } }
`;

function mutateFile(prng: Prng, text: string): string {
  return oneOf(
    prng,
    () => mutateText(prng, text),
    () => replaceOne(prng, text, /[\w./]+/g, (word) => mutateText(prng, word)),
    () => replaceOne(prng, text, /[\w./]+/g, (word) => randomPick(prng, SYNTAX) + word),
    () => stringify(mutateField(prng, parse(text))),
  );
}

async function applyMutated({ apply }: MemoryCluster, trial: Trial, name: string) {
  const { prng, isIntact } = trial;
  const isDryRun = !randomChance(prng, APPLIED_SHARE);
  const valid = declareStorage(name) + (isDryRun ? OTHER_SERVERS : "");
  const text = isIntact ? valid : mutateFile(prng, valid);
  trial.bytes = Buffer.from(text);
  try {
    await apply(text, { isDryRun: true });
  } catch (error) {
    if (isOperationError(error, "INVALID") || isOperationError(error, "REJECTED")) return false;
    throw error;
  }
  if (isDryRun) return true;
  // The dry run has accepted the file, so no operation may reject its part.
  await apply(text, { allowsLessProtection: true });
  ok(!(await apply(text)).changed, "applying a file again has changed something");
  return true;
}

export async function startApplyTarget(onFailure: (reason: string) => void): Promise<System> {
  const cluster = await startMemoryCluster((error) => onFailure(String(error)));
  const queue = new SerialQueue();
  let number = 0;
  // Mutated names can collide, so only one file is applied at a time.
  const run = (trial: Trial) => queue.run(() => applyMutated(cluster, trial, `fuzz${number++}`));
  return { targets: [trialTarget({ ApplyFile: run })], stop: cluster.stop };
}
