import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { deriveGatewaySecrets } from "../../../cluster/auth/secrets.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import {
  DEFAULT_KEY,
  deriveKey,
  KEY_CACHE_TTL_MS,
  KeyStore,
  MAX_KEY_VERSIONS,
  masterKeyRecord,
} from "../../../gateway/store/key-store.ts";
import { omapEntriesOf, operateOrThrow } from "../../../gateway/store/operation.ts";
import { KEY_STORE_OBJECT } from "../../../gateway/store/roots.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { FakeClient, FakeClock, FakeCluster, INDEX_POOL } from "./fake-cluster.ts";

const ADDRESS = { pool: INDEX_POOL, object: KEY_STORE_OBJECT };

function start() {
  const clock = new FakeClock();
  const cluster = new FakeCluster(clock);
  const open = (secret: string | Keyring = "secret", client = new FakeClient(cluster)) => {
    const keyring = typeof secret === "string" ? new Keyring(Buffer.alloc(32, secret)) : secret;
    const { marker } = cluster;
    return new KeyStore({ client, marker, clock, pool: INDEX_POOL, keyring, randomBytes });
  };
  const client = new FakeClient(cluster);
  const readEntry = async (name: string) => {
    const step = { type: "getOmapValues", keys: [utf8(name)] } as const;
    const { results } = await operateOrThrow(client, ADDRESS, [step]);
    return Buffer.from(omapEntriesOf(results[0])[0]?.value ?? []);
  };
  const writeEntry = (name: string, value: Uint8Array) =>
    operateOrThrow(client, ADDRESS, [
      { type: "setOmapValues", entries: [{ key: utf8(name), value }] },
    ]);
  return { clock, cluster, client, open, readEntry, writeEntry };
}

const withCode = (code: string) => ({ code });

test("gateways that create the default key concurrently agree on it", async () => {
  const { open } = start();
  const keys = await Promise.all([1, 2, 3].map(() => open().getNewest(DEFAULT_KEY)));
  const stored = await open().getNewest(DEFAULT_KEY);
  expect(keys).toEqual([stored, stored, stored]);
});

test("does not use a key whose write was not acknowledged", async () => {
  const { open, client } = start();
  client.dropResponseTo((steps) => steps.some(({ type }) => type === "setOmapValues"));
  await expect(open("secret", client).getNewest(DEFAULT_KEY)).rejects.toMatchObject(
    withCode("TIMEOUT"),
  );
});

test("concurrent changes lose no version", async () => {
  const { open } = start();
  const created = await Promise.allSettled([open().create("a"), open().create("a")]);
  expect(created).toMatchObject([{ status: "fulfilled" }, { reason: withCode("EXISTS") }]);
  const first = await open().getNewest("a");
  await Promise.all([open().rotate("a"), open().setEnabled("a", true), open().rotate("a")]);
  expect(await open().list()).toMatchObject([{ name: "a", versionCount: 3 }]);
  expect(await open().getVersion("a", first.version)).toEqual(first);
  expect((await open().getNewest("a")).material).not.toEqual(first.material);
});

test("finds a version that is newer than its cache, and notices a disabled key", async () => {
  const { open, clock } = start();
  const [gateway, admin] = [open(), open()];
  await admin.create("a");
  await gateway.getNewest("a");
  await admin.rotate("a");
  const rotated = await admin.getNewest("a");
  expect(await gateway.getVersion("a", rotated.version)).toEqual(rotated);
  await admin.setEnabled("a", false);
  clock.advance(KEY_CACHE_TTL_MS);
  const disabled = withCode("MASTER_KEY_DISABLED");
  await expect(gateway.getNewest("a")).rejects.toMatchObject(disabled);
  await expect(gateway.getVersion("a", rotated.version)).rejects.toMatchObject(disabled);
});

test("a full cluster can disable and enable a key, but not rotate it", async () => {
  const { open, cluster } = start();
  const store = open();
  await store.create("a");
  cluster.isFull = true;
  await store.setEnabled("a", false);
  await expect(open().getNewest("a")).rejects.toMatchObject(withCode("MASTER_KEY_DISABLED"));
  await store.setEnabled("a", true);
  expect(await open().getNewest("a")).toMatchObject({ name: "a" });
  await expect(store.rotate("a")).rejects.toMatchObject(withCode("CLUSTER_FULL"));
});

test("a stored key is useless without the secret, or under another name", async () => {
  const { open, readEntry, writeEntry } = start();
  await open().create("a");
  const { material } = await open().getNewest("a");
  expect((await readEntry("a")).includes(Buffer.from(material))).toBe(false);
  await writeEntry("acme:a", await readEntry("a"));
  const failed = withCode("DECRYPTION_FAILED");
  await expect(open("other").getNewest("a")).rejects.toMatchObject(failed);
  await expect(open().getNewest("acme:a")).rejects.toMatchObject(failed);
});

test("lists a malformed key as one without versions", async () => {
  const { open, writeEntry } = start();
  for (const name of ["a", "b"]) await open().create(name);
  for (const name of ["a", "not a key"]) await writeEntry(name, Uint8Array.of(0xff));
  expect(await open().list()).toMatchObject([
    { name: "a", isEnabled: false, versionCount: 0 },
    { name: "b", isEnabled: true, versionCount: 1 },
  ]);
});

test("rejects invalid changes", async () => {
  const { open, readEntry, writeEntry } = start();
  const store = open();
  const invalid = withCode("INVALID");
  for (const name of ["", "a b", ":a", "a:b:c", "-a", "a".repeat(65)]) {
    await expect(store.create(name)).rejects.toMatchObject(invalid);
  }
  await expect(store.rotate("a")).rejects.toMatchObject(withCode("NOT_FOUND"));
  await expect(store.setEnabled(DEFAULT_KEY, false)).rejects.toMatchObject(invalid);
  expect(await store.list()).toEqual([]);
  await store.create("a");
  const key = decode(masterKeyRecord, await readEntry("a"));
  const versions = Array(MAX_KEY_VERSIONS).fill(key.versions[0]);
  await writeEntry("a", encode(masterKeyRecord, { ...key, versions }));
  await expect(store.rotate("a")).rejects.toMatchObject(invalid);
});

test("rewrapping keeps old versions, and adds one that the old cluster key cannot read", async () => {
  const { open } = start();
  const { before, switched, retire } = rotationStages();
  const old = await open(before).getNewest(DEFAULT_KEY);
  expect(await open(switched).rewrap(DEFAULT_KEY)).toMatchObject({ versionCount: 2 });
  expect(await open(retire).getVersion(DEFAULT_KEY, old.version)).toEqual(old);
  await expect(open(before).getNewest(DEFAULT_KEY)).rejects.toMatchObject(
    withCode("DECRYPTION_FAILED"),
  );
});

test("a backup from before a rewrap neither counts as damage nor replaces a version", async () => {
  const { open, readEntry } = start();
  const { before, switched, retire } = rotationStages();
  const old = await open(before).getNewest(DEFAULT_KEY);
  const backup = { key: utf8(DEFAULT_KEY), value: await readEntry(DEFAULT_KEY) };
  await open(switched).rewrap(DEFAULT_KEY);
  expect(await open(switched).includes(backup)).toBe(true);
  await open(retire).merge(backup);
  expect(await open(retire).getVersion(DEFAULT_KEY, old.version)).toEqual(old);
});

test("rewrapping again supersedes a stolen version that was made the newest", async () => {
  const { open, readEntry, writeEntry } = start();
  const { before, switched, retire } = rotationStages();
  const stolen = await open(before).getNewest(DEFAULT_KEY);
  await open(switched).rewrap(DEFAULT_KEY);
  const key = decode(masterKeyRecord, await readEntry(DEFAULT_KEY));
  const reordered = { ...key, versions: key.versions.toReversed() };
  await writeEntry(DEFAULT_KEY, encode(masterKeyRecord, reordered));
  await open(switched).rewrap(DEFAULT_KEY);
  expect((await open(retire).getNewest(DEFAULT_KEY)).material).not.toEqual(stolen.material);
});

test("a version with other key material does not count as rewrapped", async () => {
  const { client, clock, cluster, readEntry } = start();
  const { before, switched } = rotationStages();
  const create = async (keyring: Keyring) => {
    // Both stores choose the same version ID.
    const random = (size: number) => (size === 32 ? randomBytes(size) : new Uint8Array(size));
    const { marker } = cluster;
    const store = new KeyStore({
      client,
      marker,
      clock,
      pool: INDEX_POOL,
      keyring,
      randomBytes: random,
    });
    await store.create("a");
    return store;
  };
  await create(before);
  const backup = { key: utf8("a"), value: await readEntry("a") };
  await operateOrThrow(client, ADDRESS, [{ type: "removeOmapKeys", keys: [backup.key] }]);
  expect(await (await create(switched)).includes(backup)).toBe(false);
});

test("customer keys keep the salt of the first cluster key", () => {
  const { before, retire } = rotationStages();
  const expected = deriveKey(deriveGatewaySecrets(before, "keyStore")[0], "customer key", "01");
  for (const keyring of [before, retire, rotationStages(retire).retire]) {
    expect(start().open(keyring).strengthen(Uint8Array.of(1))).toEqual(expected);
  }
});
