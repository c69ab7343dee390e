/** S3 requests to daemons that share a machine, as in `kelp-storage/testing` and `kelp up --single`. */
import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { startCluster } from "../../../agent/testing/index.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import { connectSdk } from "./sdk-client.ts";

const OBJECT = { Bucket: "bucket", Key: "object" };

test("a GET without a socket to the OSD detects a corrupt extent (D18)", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  const connect = vi.spyOn(tcpNetwork, "connect");
  const cluster = await startCluster({ osds: 2, buckets: [OBJECT.Bucket] });
  onTestFinished(() => cluster.stop());
  const s3 = connectSdk(cluster);
  const data = randomBytes(4 << 20);
  await s3.putObject({ Body: data, ...OBJECT });

  const { read } = KvBlobStore.prototype;
  let victim: { store: KvBlobStore; number: number } | undefined;
  vi.spyOn(KvBlobStore.prototype, "read").mockImplementation(async function (
    this: KvBlobStore,
    number,
    slice,
  ) {
    const bytes = await read.call(this, number, slice);
    if (bytes?.length === EXTENT_BYTES) victim ??= { store: this, number };
    return victim?.store === this && victim.number === number ? bytes?.fill(0, 0, 8) : bytes;
  });
  const { Body } = await s3.getObject(OBJECT);
  expect(data.equals((await Body?.transformToByteArray()) as Uint8Array)).toBe(true);
  expect(victim).toBeDefined();
  expect(connect).not.toHaveBeenCalled();
}, 120_000);
