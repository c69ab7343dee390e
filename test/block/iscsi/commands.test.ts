import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { portGroupOf } from "../../../block/iscsi/protocol.ts";
import { naaOf } from "../../../block/volume/initiators.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { DISK_SIZE, OBJECT_SIZE } from "../nbd/server-fixture.ts";
import {
  BLOCK,
  blockCdb,
  fromHex,
  type Keys,
  type ScsiCommand,
  unmapCommand,
} from "./iscsi-client.ts";
import { NEW, OLD, OTHER_HOST, startTarget, ZERO } from "./server-fixture.ts";

const END = DISK_SIZE / BLOCK;
const OBJECT = OBJECT_SIZE / BLOCK;
const WRITE_SAME = 0x93;

test.each<Keys>([
  {},
  { HeaderDigest: "CRC32C", DataDigest: "CRC32C", MaxRecvDataSegmentLength: "4099" },
  { ImmediateData: "No", MaxBurstLength: "16384", MaxRecvDataSegmentLength: "262144" },
])("writes and reads across objects and holes with %j", async (keys) => {
  const { open, account } = await startTarget();
  const client = await open(account, keys);
  const data = randomBytes(800 * BLOCK);
  expect(await Promise.all([client.write(1, data), client.write(802, data)])).toEqual([
    "good",
    "good",
  ]);
  const expected = Buffer.concat([ZERO, data, ZERO, data], 2_048 * BLOCK);
  expect((await client.read(0, 2_048)).data.equals(expected)).toBe(true);
  expect(String(await client.ping(Buffer.from("hello")))).toBe("hello");
});

test("identifies the volume and the port group", async () => {
  const { open, record, portal } = await startTarget();
  const client = await open();
  const group = portGroupOf(portal).toString(16).padStart(4, "0");
  expect((await client.query("12 00 00 0024")).data.toString("ascii", 8, 32)).toBe(
    "KELP    VOLUME          ",
  );
  expect((await client.query("12 01 83 00ff")).data).toEqual(
    fromHex(
      `00830024 01030010 ${toHex(naaOf(await record()))} 01140004 0000${group} 01150004 0000${group}`,
    ),
  );
  expect((await client.query("a3 2a 00000000 000000ff")).data).toEqual(
    fromHex(`00000010 10000000 0005${group} 00000001 0000${group}`),
  );
  expect((await client.query("12 00 00 0001", 1)).data).toEqual(fromHex("7f"));
});

test("reports whether one command is supported", async () => {
  const client = await (await startTarget()).open();
  expect((await client.query("a3 0c 01 93 0000 00000006")).data).toEqual(fromHex("00030010 9309"));
  expect((await client.query("a3 0c 02 9e 0012 00000006")).data).toEqual(fromHex("00030010 9e12"));
  expect((await client.query("a3 0c 01 5e 0000 00000006")).data).toEqual(fromHex("00010000"));
});

test("refuses invalid commands, and changes nothing", async () => {
  const client = await (await startTarget()).open();
  await client.write(0, OLD);
  const cases: [ScsiCommand, string][] = [
    [{ cdb: fromHex("5f"), data: NEW }, "05/20/00"],
    [{ cdb: blockCdb(0x8a, 0, 1), data: NEW, lun: 1 }, "05/25/00"],
    [{ cdb: blockCdb(0x8a, END, 1), data: NEW }, "05/21/00"],
    [{ cdb: blockCdb(0x8a, 2 ** 55, 1), data: NEW }, "05/21/00"],
    [{ cdb: blockCdb(0x8a, 0, 8_193), data: NEW }, "05/24/00"],
    [{ cdb: blockCdb(0x8a, 0, 1), data: NEW.subarray(0, 200) }, "05/0e/03"],
    [{ cdb: blockCdb(WRITE_SAME, 0, 0), data: NEW }, "05/24/00"],
    [{ cdb: blockCdb(WRITE_SAME, 0, 1) }, "05/0e/03"],
    [unmapCommand([0, 1], [END, 1]), "05/21/00"],
    [unmapCommand(...Array(17).fill([0, 1])), "05/26/00"],
  ];
  for (const [command, sense] of cases)
    expect((await client.execute(command)).status, toHex(command.cdb)).toBe(sense);
  expect((await client.read(0)).data).toEqual(OLD);
});

test("reports residuals, and writes no more than the CDB says", async () => {
  const client = await (await startTarget()).open();
  const write = { cdb: blockCdb(0x8a, 0, 1), data: Buffer.concat([NEW, NEW]) };
  expect(await client.execute(write)).toMatchObject({ status: "good", residual: -BLOCK });
  expect(await client.execute({ cdb: blockCdb(0x88, 0, 3), readLength: 2 * BLOCK })).toEqual({
    status: "good",
    data: Buffer.concat([NEW, ZERO]),
    residual: BLOCK,
  });
});

test.each([
  ["UNMAP", unmapCommand([1, 2 * OBJECT])],
  ["WRITE SAME without data", { cdb: blockCdb(WRITE_SAME, 1, 2 * OBJECT, 0x09) }],
  ["WRITE SAME", { cdb: blockCdb(WRITE_SAME, 1, 2 * OBJECT, 0x08), data: ZERO }],
])("%s zeroes its range, and frees whole objects", async (_, command) => {
  const client = await (await startTarget()).open();
  // The UNMAP bit has no effect unless the block is zero.
  await client.execute({ cdb: blockCdb(WRITE_SAME, 0, 3 * OBJECT, 0x08), data: OLD });
  expect((await client.execute(command)).status).toBe("good");
  const expected = Buffer.concat([OLD, Buffer.alloc(2 * OBJECT_SIZE), OLD]);
  expect((await client.read(0, 2 * OBJECT + 2)).data.equals(expected)).toBe(true);
  const { data } = await client.query("9e 12 0000000000000001 00001000");
  expect(
    [8, 24, 40, 56].map((at) => [
      data.readUInt32BE(at + 4),
      data.readUInt32BE(at + 8),
      data[at + 12],
    ]),
  ).toEqual([
    [1, OBJECT - 1, 0],
    [OBJECT, OBJECT, 1],
    [2 * OBJECT, OBJECT, 0],
    [3 * OBJECT, END - 3 * OBJECT, 1],
  ]);
});

test("a read-only grant is write-protected", async () => {
  const { open, grant } = await startTarget();
  await (await open()).write(0, OLD);
  const client = await open(await grant(OTHER_HOST, "read"));
  const writes = [
    "0a 000000 01",
    "2a 00 00000000 00 0001",
    "aa 00 00000000 00000001",
    "41 00 00000000 00 0001",
  ].map(fromHex);
  for (const cdb of [...writes, blockCdb(0x8a, 0, 1), blockCdb(WRITE_SAME, 0, 1)])
    expect((await client.execute({ cdb, data: NEW })).status).toBe("07/27/00");
  expect((await client.execute(unmapCommand([0, 1]))).status).toBe("07/27/00");
  expect((await client.query("5a 00 08 00 000000 0004")).data).toEqual(fromHex("001a 00 90"));
  expect((await client.read(0)).data).toEqual(OLD);
});

test("reports a full cluster as a space allocation failure, also in the metrics", async () => {
  const { open, cluster, metrics } = await startTarget();
  const client = await open();
  cluster.objects.isFull = true;
  const result = await client.execute({ cdb: blockCdb(0x8a, 0, 1), data: NEW });
  expect(result).toMatchObject({ status: "07/27/07", residual: -BLOCK });
  cluster.objects.isFull = false;
  expect(await client.write(0, NEW)).toBe("good");
  const { text } = await metrics.expose();
  expect(text).toContain('iscsi_errors_total{command="write",error="SPACE_ALLOCATION_FAILED"} 1');
  expect(text).toContain('iscsi_bytes_total{command="write"} 512');
  expect(text).toContain('iscsi_paths{state="active"} 1');
});

test("a volume that has grown is writable at once, and raises one unit attention", async () => {
  const { open, volumes } = await startTarget();
  const client = await open();
  await volumes.resize("disk", 2 ** 40);
  const statuses = [await client.write(END, NEW), await client.write(END, NEW)];
  expect(statuses.sort()).toEqual(["06/2a/09", "good"]);
  expect((await client.query("25")).data).toEqual(fromHex("7fffffff 00000200"));
});

test("addresses blocks beyond 2 TiB", async () => {
  const { open, volumes, grant } = await startTarget();
  await volumes.create("large", { size: 2 ** 42 });
  const client = await open(await grant(OTHER_HOST, "write", "large"));
  expect((await client.query("25")).data).toEqual(fromHex("ffffffff 00000200"));
  expect((await client.query("9e 10 0000000000000000 00000008")).data).toEqual(
    fromHex("00000001ffffffff"),
  );
  await client.write(2 ** 32, NEW);
  expect([(await client.read(0)).data, (await client.read(2 ** 32)).data]).toEqual([ZERO, NEW]);
});
