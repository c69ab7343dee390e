import { expect, test } from "vitest";
import { MAX_OPTION_SIZE } from "../../../block/nbd/negotiation.ts";
import { EXPORT_FLAG, INFO, OPTION, OPTION_REPLY } from "../../../block/nbd/protocol.ts";
import { MAX_CONNECTIONS, NEGOTIATION_TIMEOUT_MS } from "../../../block/nbd/server.ts";
import { CLOSED, encodeContextQuery, encodeExportQuery, encodeOption } from "./nbd-client.ts";
import { DISK_SIZE, startServer, until } from "./server-fixture.ts";

test("lists and describes exports without attaching them", async () => {
  const { volumes, connect, record } = await startServer();
  await volumes.snapshot("disk", "old");
  const { revision } = await record();
  const client = await connect();
  expect(await client.list()).toEqual(["disk", "disk@old"]);
  const replies = await client.option(OPTION.info, encodeExportQuery("disk@old", INFO.name));
  expect(replies.map(({ data }) => data.toString("hex"))).toEqual([
    "00000000000004000000010f",
    "0003000000010000100002000000",
    `0001${Buffer.from("disk@old").toString("hex")}`,
    "",
  ]);
  expect((await record()).revision).toBe(revision);
});

test("lists more exports than fit in one page", async () => {
  const { volumes, connect } = await startServer();
  const snapshots = Array.from({ length: 256 }, (_, layer) => {
    return { name: `s${layer}`, layer, size: 512, createdMs: 0, cloneCount: 0 };
  });
  for (const name of ["a", "b", "c"]) {
    await volumes.create(name, { size: 512 });
    await volumes.catalog.update({ name }, (volume) => ({ ...volume, snapshots }));
  }
  const names = await (await connect()).list();
  expect([names.length, new Set(names).size, names.at(-1)]).toEqual([772, 772, "disk"]);
});

test("refuses bad options and continues", async () => {
  const client = await (await startServer()).connect();
  const cases: [number, Buffer, keyof typeof OPTION_REPLY][] = [
    [99, Buffer.from("x"), "unsupported"],
    [OPTION.startTls, Buffer.alloc(0), "policy"],
    [OPTION.list, Buffer.from("x"), "invalid"],
    [OPTION.structuredReply, Buffer.from("x"), "invalid"],
    [OPTION.setMetaContext, encodeContextQuery("disk", "base:allocation"), "invalid"],
    [OPTION.go, encodeExportQuery("disk").subarray(0, -1), "invalid"],
    [OPTION.go, Buffer.alloc(8, 0xff), "invalid"],
    [OPTION.go, Buffer.alloc(MAX_OPTION_SIZE + 1), "tooBig"],
    [OPTION.go, encodeExportQuery(""), "unknown"],
    [OPTION.go, encodeExportQuery("missing"), "unknown"],
    [OPTION.info, encodeExportQuery("disk@missing"), "unknown"],
  ];
  for (const [option, data, error] of cases)
    expect((await client.option(option, data)).map(({ type }) => type)).toEqual([
      OPTION_REPLY[error],
    ]);
  expect((await client.open("disk")).size).toBe(DISK_SIZE);
});

test("lists base:allocation for its namespace, but selects it only by its full name", async () => {
  const client = await (await startServer()).connect();
  await client.option(OPTION.structuredReply);
  const count = async (option: number, ...queries: string[]) =>
    (await client.option(option, encodeContextQuery("disk", ...queries))).length - 1;
  expect(await count(OPTION.listMetaContext)).toBe(1);
  expect(await count(OPTION.listMetaContext, "base:")).toBe(1);
  expect(await count(OPTION.listMetaContext, "qemu:")).toBe(0);
  expect(await count(OPTION.setMetaContext, "base:")).toBe(0);
  expect(await count(OPTION.setMetaContext, "qemu:x", "base:allocation")).toBe(1);
});

test.each([
  [1, 134],
  [3, 10],
])("answers EXPORT_NAME for client flags %i with %i bytes", async (flags, length) => {
  const client = await (await startServer()).connect(flags);
  client.socket.write(encodeOption(OPTION.exportName, Buffer.from("disk")));
  const reply = await client.receive(length);
  expect(reply.readBigUInt64BE()).toBe(BigInt(DISK_SIZE));
  expect(reply.readUInt16BE(8) & (EXPORT_FLAG.dontFragment | EXPORT_FLAG.readOnly)).toBe(0);
  expect((await client.read(0, 4)).data).toEqual(Buffer.alloc(4));
});

test("closes the connection when no error reply is possible, and after ABORT", async () => {
  const { connect } = await startServer();
  await expect((await connect(4)).receive(1)).rejects.toThrow(CLOSED);
  for (const bytes of [Buffer.alloc(16), encodeOption(OPTION.exportName, Buffer.from("nope"))]) {
    const client = await connect();
    client.socket.write(bytes);
    await expect(client.receive(1)).rejects.toThrow(CLOSED);
  }
  const client = await connect();
  expect(await client.option(OPTION.abort)).toMatchObject([{ type: OPTION_REPLY.ack }]);
  await expect(client.receive(1)).rejects.toThrow(CLOSED);
});

test("closes the connection if the catalog is unreachable", async () => {
  const { objects, open } = await startServer();
  objects.dropResponseTo(() => true);
  await expect(open()).rejects.toThrow(CLOSED);
});

test("explains why a volume with an unfinished import is refused", async () => {
  const { volumes, open } = await startServer();
  await volumes.create("new", { size: 512, transfer: { source: "x", offset: 0 } });
  await expect(open("new")).rejects.toThrow("error 2: volume new has an unfinished import");
});

test("idle negotiations give way to new clients, and time out", async () => {
  const { server, clock, connect, open } = await startServer();
  const established = await open();
  const oldest = await connect();
  await Promise.all(Array.from({ length: MAX_CONNECTIONS - 2 }, () => connect()));
  await open();
  await expect(oldest.receive(1)).rejects.toThrow(CLOSED);
  clock.advance(NEGOTIATION_TIMEOUT_MS);
  expect(server.connectionCount).toBe(2);
  expect((await established.read(0, 1)).error).toBe(0);
});

test("connections share one attachment, see growth, and release it with the last", async () => {
  const { volumes, open, record } = await startServer();
  const [first, second] = await Promise.all([open(), open()]);
  await volumes.catalog.update({ name: "disk" }, (volume) => ({ ...volume, size: 2 * DISK_SIZE }));
  const third = await open();
  expect([first.size, third.size]).toEqual([DISK_SIZE, 2 * DISK_SIZE]);
  first.close();
  await second.write(0, Buffer.from("shared"));
  expect((await third.read(0, 6)).data.toString()).toBe("shared");
  expect((await record()).attachments).toHaveLength(1);
  second.close();
  third.close();
  await until(async () => {
    const { attachments, lock } = await record();
    expect([attachments, lock]).toEqual([[], undefined]);
  });
});

test("releases the attachment of a client that left while it was being opened", async () => {
  const { server, objects, connect, record } = await startServer();
  const client = await connect();
  const paused = objects.pauseAfter(1);
  client.socket.write(encodeOption(OPTION.go, encodeExportQuery("disk")));
  await paused;
  client.close();
  await until(() => expect(server.connectionCount).toBe(0));
  objects.resume();
  await server.exports.settle();
  expect((await record()).attachments).toEqual([]);
});

test("does not serve a recreated volume through the attachment of its predecessor", async () => {
  const { volumes, open } = await startServer();
  await open();
  await volumes.catalog.transact(async (transaction) => {
    await transaction.read("disk");
    transaction.delete("disk");
  });
  await volumes.create("disk", { size: 512 });
  expect((await open()).size).toBe(512);
});
