/**
 * Fuzzes the readers of snapshot, export, extract and diff files, in this process. Each format has
 * one operation that damages the finished file, and one that mutates its contents and then encrypts or
 * checksums them again. A reader must either accept a file or throw its documented error.
 */
import { createHash } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { decodePartition, encodePartition } from "../../../admin/recovery/catalog-backup.ts";
import { tryApply } from "../../../admin/recovery/map-history.ts";
import { encodeExtract, openExtract } from "../../../admin/recovery/osd-extract.ts";
import { selectSnapshot } from "../../../admin/recovery/select-snapshot.ts";
import { encodeExport, verifyExport } from "../../../admin/znodes/export-file.ts";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { forkPrng, type Prng, randomInt } from "../../../cluster/base/prng.ts";
import type { KeyValue } from "../../../cluster/kv/store.ts";
import { diffMaps, EMPTY_MAP, toIncremental } from "../../../cluster/map/incremental.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import { encode, record, u32, u64 } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { OPEN_ACL, READ_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { PacketDecoder, PacketEncoder } from "../../../cluster/zookeeper/protocol/packets.ts";
import { CREATE_FLAGS } from "../../../cluster/zookeeper/protocol/records.ts";
import { hasAllVersions, masterKeyRecord } from "../../../gateway/store/key-store.ts";
import { restoreTree } from "../../../monitor/backup/restore.ts";
import { decodeSnapshot, encodeSnapshot } from "../../../monitor/backup/snapshot-file.ts";
import { TreeLoader, takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import {
  buildDiff,
  dataAt,
  fileOf,
  OBJECT,
  pipeOf,
  TransferFixture,
} from "../../block/transfer/fixture.ts";
import { startMap } from "../../cluster/map/random-edits.ts";
import { KEY } from "../../monitor/backup/snapshot-fixture.ts";
import { SnapshotStore, withSession } from "../../monitor/tree/tree-fixture.ts";
import { mutateBinary } from "./mutate.ts";
import type { System, Target } from "./runner.ts";

type Mutate = (bytes: Uint8Array) => Uint8Array;

interface FileFormat {
  readonly name: string;
  /** Builds a file in which `mutate` has changed the contents, but which still verifies. */
  build(prng: Prng, mutate: Mutate): Uint8Array | Promise<Uint8Array>;
  read(file: Uint8Array, session: number): Promise<unknown>;
  isRejection(error: unknown): boolean;
}

const unchanged: Mutate = (bytes) => bytes;

export async function startFileTargets(): Promise<System> {
  const directory = await mkdtemp(join(tmpdir(), "kelp-fuzz-"));
  const formats = [
    snapshotFormat(),
    await exportFormat(),
    await extractFormat(directory),
    diffFormat(),
    catalogBackupFormat(),
  ];
  return { targets: formats.map(fileTarget), stop: () => rm(directory, { recursive: true }) };
}

function fileTarget(format: FileFormat): Target {
  const operations = [`${format.name}File`, `${format.name}Contents`];
  return {
    weight: 1,
    requiredOperations: operations,
    *session(sessionPrng, session) {
      for (let round = 0; ; round++) {
        for (const operation of operations) {
          const prng = forkPrng(sessionPrng);
          const mutate: Mutate = round === 0 ? unchanged : (bytes) => mutateBinary(prng, bytes);
          const isOuter = operation === operations[0];
          const request = {
            operation,
            bytes: new Uint8Array() as Uint8Array,
            async send() {
              const file = await format.build(prng, isOuter ? unchanged : mutate);
              request.bytes = isOuter ? mutate(file) : file;
              try {
                await format.read(request.bytes, session);
                return { status: "accepted", isSuccess: true };
              } catch (error) {
                if (!format.isRejection(error)) throw error;
                return { status: "rejected", isSuccess: false };
              }
            },
          };
          yield request;
        }
      }
    },
  };
}

function createTreeRecords() {
  const { fixture, client } = withSession({ settings: { superDigest: "super:hash" } });
  fixture.create(client, "/app", { data: Buffer.from("data") });
  fixture.create(client, "/app/leaf", { acl: READ_ACL });
  fixture.create(client, "/app/lock", { flags: CREATE_FLAGS.EPHEMERAL });
  const store = new SnapshotStore();
  store.write(takeDirtyRecords(fixture.tree, 7));
  return { records: store.entries(), zxid: fixture.zxid };
}

function encrypt(records: readonly KeyValue[]): Promise<Buffer> {
  const keys = { keyring: KEY, random: REAL_MACHINE };
  return buffer(encodeSnapshot(records, { createdMs: 5, isRecovered: false }, keys));
}

function snapshotFormat(): FileFormat {
  const { records } = createTreeRecords();
  return {
    name: "Snapshot",
    build(prng, mutate) {
      const index = randomInt(prng, records.length);
      const [key, value] = assertDefined(records[index], "a record");
      const isKey = randomInt(prng, 4) === 0;
      return encrypt(records.with(index, isKey ? [mutate(key), value] : [key, mutate(value)]));
    },
    async read(file) {
      // A snapshot that is accepted must yield a store that a monitor can load.
      const loader = new TreeLoader();
      for (const entry of restoreTree(await decodeSnapshot([file], KEY)).records) loader.add(entry);
      loader.finish();
    },
    isRejection: (error) => isClusterError(error, "SNAPSHOT_INVALID"),
  };
}

async function exportFormat(): Promise<FileFormat> {
  const znodes = [
    { path: "/app", data: Buffer.from("data"), acl: READ_ACL, counter: 9, minCounter: 1 },
    { path: "/app/n-0000000000", data: undefined, acl: OPEN_ACL, counter: 0, minCounter: 0 },
  ];
  const decoder = new PacketDecoder();
  decoder.push(await buffer(encodeExport({ root: "/app", password: "secret" }, [znodes])));
  const packets: Uint8Array[] = [];
  for (let body = decoder.next(); body !== undefined; body = decoder.next()) packets.push(body);
  const end = assertDefined(packets.pop(), "the end packet");
  return {
    name: "Export",
    build(prng, mutate) {
      const index = randomInt(prng, packets.length);
      const bodies = packets.map((body, at) => (at === index ? mutate(body) : body));
      const sha256 = createHash("sha256").update(Buffer.concat(bodies)).digest();
      bodies.push(Buffer.concat([end.subarray(0, -sha256.length), sha256]));
      const encoder = new PacketEncoder();
      for (const body of bodies) encoder.append((out) => out.raw(body));
      return encoder.take();
    },
    read: (file) => verifyExport({ name: "the file", read: () => [file] }),
    isRejection: (error) => error instanceof OperationError,
  };
}

/** One partition of a catalog backup, which is the data of a znode. */
function catalogBackupFormat(): FileFormat {
  const key = encode(masterKeyRecord, {
    isEnabled: true,
    versions: [{ id: "1", createdMs: 5, wrapped: Buffer.from("material") }],
  });
  return {
    name: "CatalogBackup",
    build: (_, mutate) =>
      Buffer.from(encodePartition([{ key: Buffer.from("k"), value: mutate(key) }])),
    async read(data) {
      for (const entry of decodePartition(data)) hasAllVersions(key, entry, [new Uint8Array(32)]);
    },
    isRejection: (error) => error instanceof CodecError,
  };
}

const extractFooter = record({ size: u32, hash: u64 });

async function extractFormat(directory: string): Promise<FileFormat> {
  const { records, zxid } = createTreeRecords();
  const snapshot = await encrypt(records);
  const { map, changes } = assertDefined(
    diffMaps(EMPTY_MAP, { ...startMap(), epoch: EMPTY_MAP.epoch }),
    "a change",
  );
  const { epoch, digest } = map;
  const authors = { wallMs: 5, controller: "a", causes: [], requests: [] };
  const manifest = { zxid, mapEpoch: epoch, partCount: 1, size: snapshot.length };
  const extract = encodeExtract({
    ...{ cluster: "c", osd: osdId(0), uuid: "u", recoveryZxid: 0, map, close: async () => {} },
    incrementals: [{ ...authors, epoch, digest, entries: toIncremental(changes) }],
    parts: [{ label: { id: 1, createdMs: 5, manifest }, index: 0, read: async () => snapshot }],
  });
  const original = await buffer(extract);
  const indexStart = original.indexOf(snapshot) + snapshot.length;
  const footerSize = encode(extractFooter, { size: 0, hash: 0n }).length;
  return {
    name: "Extract",
    build(_, mutate) {
      const index = mutate(original.subarray(indexStart, -footerSize));
      const footer = encode(extractFooter, { size: index.length, hash: xxh64(index) });
      return Buffer.concat([original.subarray(0, indexStart), index, footer]);
    },
    async read(file, session) {
      const path = join(directory, `${session}.extract`);
      await writeFile(path, file);
      const { incrementals, parts, close } = await openExtract(path);
      await selectSnapshot(parts, KEY).finally(close);
      for (const incremental of incrementals) tryApply(EMPTY_MAP, incremental);
    },
    isRejection: (error) => isClusterError(error, "CONFIG_INVALID"),
  };
}

/** A diff has no checksums, so its contents are mutated by changing one record's fields. */
function diffFormat(): FileFormat {
  const header = { from: "one", to: "two", size: 3 * OBJECT };
  const extents = [dataAt(OBJECT - 2, Buffer.from("data")), { offset: 2 * OBJECT, length: 9 }];
  return {
    name: "Diff",
    async build(_, mutate) {
      const file = await buildDiff(header, extents);
      const fields = file.subarray(-17, -1);
      fields.set(mutate(Buffer.from(fields)).subarray(0, fields.length));
      return file;
    },
    read(file, session) {
      const fixture = new TransferFixture();
      return fixture.run(async () => {
        await fixture.create("a", OBJECT);
        await fixture.volumes.snapshot("a", "one");
        const open = session % 2 === 0 ? fileOf : pipeOf;
        await importDiff(fixture.volumes, "a", open(file), fixture.options);
      });
    },
    isRejection: (error) => isOperationError(error) && !["IO", "DETACHED"].includes(error.code),
  };
}
