/** The erasure-coded object, iSCSI grant and backup in the recorded directories. Only add to it. */
import assert from "node:assert/strict";
import { IscsiClient } from "../../block/iscsi/iscsi-client.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { createContent, type SampleCluster, USER } from "./sample-data.ts";
import { blockOf, openVolume, writeVolume } from "./service-data.ts";

const Bucket = "later";
const ERASURE_CODED = { Bucket, Key: "erasure-coded" };
const ACCESS = { Bucket, Key: "iscsi-access" };
const CONTENT = createContent(600 << 10, 20);
const VOLUME_SEED = 21;

export async function createLaterData(cluster: SampleCluster): Promise<void> {
  const { s3 } = cluster;
  const kelp = (line: string) => cluster.kelp(...line.split(" "));
  kelp("pool create cold 1 --erasure 2+1");
  kelp("gateway class set COLD cold");
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  const settings = { StorageClass: "COLD" as "GLACIER", ObjectLockLegalHoldStatus: "ON" } as const;
  await waitFor("the gateway knows the class", () =>
    s3.putObject({ ...ERASURE_CODED, ...settings, Body: CONTENT }).catch(() => undefined),
  );
  kelp("volume create template --size 1GiB");
  await writeVolume(cluster, "template", [VOLUME_SEED]);
  kelp("volume clone template orphan");
  kelp("volume rm template --yes");
  await s3.putObject({ ...ACCESS, Body: kelp("volume grant orphan iqn.2026-01.test:host --json") });
  kelp(
    `remote create self ${cluster.info.s3.endpoint} --access-key ${USER.accessKey} --secret-key ${USER.secretKey}`,
  );
  for (const command of ["enable self/backups --no-lock", "run", "disable"])
    kelp(`backup ${command}`);
}

/** Checks a locked, erasure-coded object, an iSCSI grant for the clone of a hidden volume, and a backup. */
export async function verifyLaterData(cluster: SampleCluster): Promise<void> {
  const { s3, kelp } = cluster;
  const { Body, StorageClass, VersionId } = await s3.getObject(ERASURE_CODED);
  assert.equal(StorageClass, "COLD");
  assert.ok(CONTENT.equals((await Body?.transformToByteArray()) ?? new Uint8Array()));
  await assert.rejects(s3.deleteObject({ ...ERASURE_CODED, VersionId }), { name: "AccessDenied" });

  // Initiators store the target's name, the WWID and the secret.
  const saved = JSON.parse(`${await (await s3.getObject(ACCESS)).Body?.transformToString()}`);
  const current = JSON.parse(kelp("volume", "grant", "orphan", saved.username, "--json"));
  assert.deepEqual(current, { ...saved, portals: current.portals });
  const client = await (await IscsiClient.connect(current.portals[0])).open(saved);
  assert.deepEqual((await client.read(0)).data, blockOf(VOLUME_SEED).subarray(0, 512));
  await client.logout();

  kelp("remote", "set", "self", "--url", cluster.info.s3.endpoint, "--secret-key", USER.secretKey);
  kelp("backup", "restore", "--dry-run");
  kelp("backup", "restore", "--volume", "orphan", "--as", "restored");
  const nbd = await openVolume(cluster, "restored");
  const block = blockOf(VOLUME_SEED);
  assert.deepEqual((await nbd.read(0, block.length)).data, block);
  nbd.close();
}
