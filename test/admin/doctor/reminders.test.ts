import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { parseDestination } from "../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../admin/alerts/destination-store.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { listReminders } from "../../../admin/doctor/reminders.ts";
import { updatePlan } from "../../../admin/repository/plan.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { unlockKeyring } from "../../../cluster/coordination/credential-renewal.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { encodeRegistration } from "../../../cluster/coordination/registration.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const kelp = KelpCluster.use(beforeEach);

async function listCodes(keyring = kelp.keyring): Promise<string[]> {
  const session = { client: kelp.client, keyring, machine: REAL_MACHINE } as Session;
  await unlockKeyring(session);
  const context = new OperationContext(session, { role: "admin", author: "ann" });
  return (await listReminders.run(context, {})).map(({ code }) => code);
}

const setDestination = (url: string) =>
  updateDestinations(kelp, () => [parseDestination({ id: "a", name: "a", url })]);

test("only a copy of the current key counts as saved", async () => {
  const directory = temporaryDirectory();
  const [copy, credential] = [join(directory, "copy"), join(directory, "admin")];
  const check = async (file: string) => (await kelp.run("auth", "check-key", file)).exitCode;
  const next = new Keyring(generateNextKey(kelp.keyring.clusterKey, REAL_MACHINE));
  await kelp.run("auth", "create", "ann", "--role", "admin", "--out", credential);
  for (const text of ["", "junk", next.exportClusterKeys(), readFileSync(credential)]) {
    writeFileSync(copy, text);
    expect(await check(copy)).toBe(2);
  }
  expect(await check(kelp.keyFile)).toBe(2);
  expect(await listCodes()).toContain("KEY_UNSAVED");
  writeFileSync(copy, readFileSync(kelp.keyFile));
  expect(await check(copy)).toBe(0);
  expect(await listCodes()).not.toContain("KEY_UNSAVED");
  await setDestination("https://example.com");
  expect(await listCodes(await readKeyring(credential))).toEqual(["NO_BACKUPS"]);
  for (const rotated of [new Keyring(kelp.keyring.clusterKey, undefined, { next }), next])
    expect(await listCodes(rotated)).toContain("KEY_UNSAVED");
});

test("alerts and backups count only while they are on", async () => {
  const plan = {
    target: "a/b",
    repositoryId: "",
    intervalMs: 1,
    keepMs: 1,
    changedMs: 1,
    excluded: [],
    sealedKey: randomBytes(1),
    isKeySaved: true,
  };
  await updatePlan(kelp.client, () => ({ ...plan, isEnabled: true }));
  await setDestination("https://example.com");
  expect(await listCodes()).toEqual(["KEY_UNSAVED"]);
  await updatePlan(kelp.client, () => ({ ...plan, isEnabled: false }));
  await setDestination("heartbeat+https://example.com");
  expect(await listCodes()).toEqual(["KEY_UNSAVED", "NO_ALERTS", "NO_BACKUPS"]);
});

test("a cluster of kelp up has no reminders", async () => {
  const agent = { address: "", nonce: 0, host: "", version: "", uuid: "cluster" };
  await kelp.client.create(`${PATHS.agent}/host1`, encodeRegistration(agent));
  expect(await listCodes()).toEqual([]);
});
