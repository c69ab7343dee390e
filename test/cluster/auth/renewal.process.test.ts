/** Renewal, rotation and the warning before expiry, in a cluster under load. */
import { copyFile, readFile, rename, writeFile } from "node:fs/promises";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { expiryOf } from "../../../cluster/auth/certificate.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { CredentialStore } from "../../../cluster/coordination/credential-store.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { credentialText, newClusterKeyring } from "./credential-fixture.ts";
import { SecureCluster } from "./secure-cluster.ts";

const LIFETIME_MS = 10_000;
const GRACE_MS = 4_000;

let cluster: SecureCluster;
let pool: PoolId;
beforeAll(async () => {
  cluster = await SecureCluster.start();
  for (const name of ["osd.0", "osd.1"]) {
    await cluster.issue(name, "osd");
    await cluster.startOsd(name);
  }
  pool = await cluster.createPool("data", 2);
});
afterEach(() => expect(cluster.failures).toEqual([]));
afterAll(() => cluster.close(), 60_000);

async function credentialOf(name: string) {
  return assertDefined((await cluster.open(name)).credential, name);
}

async function expiringNames(): Promise<string[]> {
  const response = await cluster.request({ type: "queryHealth" });
  const checks = response.type === "health" ? response.health.checks : [];
  const details = checks.find(({ code }) => code === "CERTIFICATE_EXPIRING")?.details ?? [];
  return details.map((line) => line.split('"')[1] ?? line);
}

test("rotating the keys of OSDs and a client fails no request and repeats none", async () => {
  await cluster.issue("writer", "client", { pools: [pool] });
  await copyFile(cluster.pathOf("writer"), cluster.pathOf("old"));
  const objects = await cluster.openObjects(await cluster.connect("writer"));
  const address = { pool, object: "log" };
  const upFrom = () => [...cluster.map.osds.values()].map((info) => info.up && info.upFrom);
  const before = upFrom();
  let [count, endAtMs] = [0, Number.POSITIVE_INFINITY];
  const writing = (async () => {
    for (; Date.now() < endAtMs; count++) {
      const data = new Uint8Array(1);
      const result = await objects.operate(address, [{ type: "append", length: 1 }], { data });
      expect(result.type).toBe("done");
    }
  })();
  for (const name of ["osd.0", "osd.1", "writer"]) {
    const flags = ["--out", cluster.pathOf(name), "--grace", `${GRACE_MS}ms`];
    expect(await cluster.kelp("key", "auth", "rotate", name, ...flags)).toMatchObject({ err: "" });
  }
  // Connections that use the old keys close within two seconds after the grace period.
  endAtMs = Date.now() + GRACE_MS + 3_000;
  await writing;
  const result = await objects.operate(address, [{ type: "stat" }]);
  expect(result).toMatchObject({ results: [{ size: count }] });
  expect(upFrom()).toEqual(before);
  const old = { keyring: await cluster.open("old"), name: "client.a" };
  old.keyring.revocations = () => new Map();
  const { address: port } = cluster.controller;
  const send = cluster.dial(old, { name: "controller.a", address: port }, controllerRegistry);
  await expectRejection(
    send({ type: "renewCertificate", willSave: true }),
    "UNREACHABLE",
    "replaced",
  );
});

test("certificates in use renew themselves, and health warns of the others", async () => {
  // The name of the temporary file would be too long, so not even root can replace this one.
  const unwritable = "x".repeat(250);
  for (const name of ["used", "unused", "unsaved"]) {
    await cluster.issue(name, "client", { pools: [pool], lifetimeMs: LIFETIME_MS });
  }
  await rename(cluster.pathOf("unsaved"), cluster.pathOf(unwritable));
  const first = await credentialOf("used");
  const [, unsaved] = await Promise.all([cluster.connect("used"), cluster.connect(unwritable)]);
  const endMs = expiryOf((await credentialOf(unwritable)).certificate);
  const isWarning = async (names: string) => (await expiringNames()).join() === names;
  await waitFor("health warns", () => isWarning("unsaved,unused"), { intervalMs: 200 });
  const renewed = await credentialOf("used");
  expect(renewed.principal).toEqual(first.principal);
  expect(expiryOf(renewed.certificate)).toBeGreaterThan(expiryOf(first.certificate));
  expect(expiryOf((await unsaved.keyring.certificate()).certificate)).toBeGreaterThan(endMs);
  expect(cluster.warnings).toContain("certificate renewal failed; will retry");
  await new CredentialStore(cluster.owner).revoke("unsaved");
  const kelp = async (...args: string[]) => (await cluster.kelp("key", ...args)).out;
  await followAdvice(kelp, "CERTIFICATE_EXPIRING", {
    shows: /^unused /m,
    fix: "kelp auth revoke NAME",
    values: { NAME: "unused" },
  });
});

test("a process keeps its credential if the file is truncated or swapped", async () => {
  await cluster.issue("steady", "gateway");
  const [path, keyring] = [cluster.pathOf("steady"), await cluster.open("steady")];
  const { credential } = keyring;
  for (const [text, problem] of [
    [(await readFile(path, "utf8")).slice(0, -40), "is damaged"],
    ["", "openssl rand -hex 32"],
    [await readFile(cluster.pathOf("osd.0"), "utf8"), "no longer holds"],
    [await readFile(cluster.pathOf("key"), "utf8"), "no longer holds"],
    [await credentialText(newClusterKeyring(), "gateway", "steady"), "no longer holds"],
  ] as const) {
    await writeFile(path, text);
    expect(await keyring.reload()).toContain(problem);
    expect(keyring.credential).toBe(credential);
  }
});
