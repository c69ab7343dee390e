/** Invariant B6. */
import { TLSSocket } from "node:tls";
import { expect, onTestFinished, test, vi } from "vitest";
import { COMMAND, ERRNO, EXPORT_FLAG, OPTION, OPTION_REPLY } from "../../../block/nbd/protocol.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import type { Role } from "../../../cluster/base/principal.ts";
import { SMALL_TLS_WRITE_SIZE } from "../../../cluster/net/tls-writes.ts";
import { credentialText, newClusterKeyring } from "../../cluster/auth/credential-fixture.ts";
import { CLOSED, encodeExportQuery, encodeOption } from "./nbd-client.ts";
import { startServer } from "./server-fixture.ts";

const data = Buffer.from("data");

async function startSecureServer() {
  const keyring = newClusterKeyring();
  const fixture = await startServer({ tls: new ClusterTlsPolicy(keyring) });
  await fixture.volumes.setGrant("disk", "alice", "write");
  const ca = (await keyring.authority()).certificate.toString();
  const signIn = async (name: string, role: Role = "client", issuer: Keyring = keyring) => {
    const pem = await credentialText(issuer, role, name);
    return await (await fixture.connect()).startTls({ ca, cert: pem, key: pem });
  };
  return { ...fixture, keyring, ca, signIn };
}

test("refuses to listen beyond loopback without TLS", async () => {
  const { server } = await startServer();
  for (const address of ["0.0.0.0:0", "[::]:0", "example.invalid:0"])
    await expect(server.listen(address)).rejects.toThrow("without TLS");
});

test("one client cannot open all the exports", async () => {
  const { server, volumes } = await startSecureServer();
  const closed = new AbortController();
  onTestFinished(() => closed.abort());
  const open = (name: string, client: string) =>
    server.exports.open(name, client, { signal: AbortSignal.any([closed.signal]), close() {} });
  for (let index = 0; index <= 128; index++) {
    await volumes.create(`v${index}`, { size: 1 << 20 });
    await volumes.setGrant(`v${index}`, "bob", "read");
    if (index < 128) await open(`v${index}`, "bob");
  }
  await expect(open("v128", "bob")).rejects.toMatchObject({ code: "BUSY" });
  await open("disk", "alice");
  closed.abort();
  await server.exports.settle();
  expect(server.exports.attachmentCount).toBe(0);
});

test("refuses every option before STARTTLS", async () => {
  const client = await (await startSecureServer()).connect();
  for (const option of [OPTION.list, OPTION.info, OPTION.go, OPTION.structuredReply]) {
    const replies = await client.option(option, encodeExportQuery("disk"));
    expect(replies).toMatchObject([{ type: OPTION_REPLY.tlsRequired }]);
  }
  client.socket.write(encodeOption(OPTION.exportName, Buffer.from("disk")));
  await expect(client.receive(1)).rejects.toThrow(CLOSED);
});

test("refuses plaintext that is pipelined behind STARTTLS", async () => {
  const client = await (await startSecureServer()).connect();
  const injected = encodeOption(OPTION.go, encodeExportQuery("disk"));
  client.socket.write(Buffer.concat([encodeOption(OPTION.startTls), injected]));
  await expect(client.receive(1)).rejects.toThrow(CLOSED);
});

test("closes a connection that ends during the TLS handshake", async () => {
  const client = await (await startSecureServer()).connect();
  await client.option(OPTION.startTls);
  client.socket.end();
  await expect(client.receive(1)).rejects.toThrow(CLOSED);
});

test("encrypts a large reply in slices", async () => {
  const writev = vi.spyOn(TLSSocket.prototype as Required<TLSSocket>, "_writev");
  onTestFinished(() => writev.mockRestore());
  const client = await (await startSecureServer()).signIn("alice");
  await client.open("disk", { isStructured: false });
  await client.read(0, 4 * SMALL_TLS_WRITE_SIZE);
  // Node replaces the entries of its own lists with their buffers.
  const sizes = writev.mock.calls.map(([all]) =>
    all.reduce((sum, entry) => sum + (entry.chunk ?? entry).length, 0),
  );
  expect(Math.max(...sizes)).toBe(SMALL_TLS_WRITE_SIZE);
});

test("accepts only client certificates from the cluster's CA", async () => {
  const { volumes, ca, connect, signIn } = await startSecureServer();
  await volumes.setGrant("disk", "agent.host1", "write");
  const cases = [
    [await (await connect()).startTls({ ca }), "a certificate from the cluster's CA is required"],
    [await signIn("alice", "client", newClusterKeyring()), "not issued by this cluster's CA"],
    [await signIn("alice", "gateway"), 'gateway credential "alice" is not for NBD'],
    [await signIn("agent.host1"), "is not for NBD"],
  ] as const;
  for (const [client, reason] of cases) {
    await expect(client.list()).rejects.toThrow(reason);
    await expect(client.list()).rejects.toThrow(CLOSED);
  }
});

test("a volume without a grant looks like a missing one", async () => {
  const { volumes, signIn } = await startSecureServer();
  const client = await signIn("alice");
  const probe = async () => [
    await client.list(),
    await client.option(OPTION.info, encodeExportQuery("secret")),
    await client.option(OPTION.info, encodeExportQuery("secret@none")),
    await client.option(OPTION.go, encodeExportQuery("secret")),
  ];
  const before = await probe();
  const { revision } = await volumes.create("secret", { size: 512 });
  expect(await probe()).toEqual(before);
  expect((await volumes.catalog.require({ name: "secret" })).revision).toBe(revision);
  expect(await client.list()).toEqual(["disk"]);
});

test("a read grant cannot change the volume, even beside a writer", async () => {
  const { volumes, signIn } = await startSecureServer();
  await volumes.setGrant("disk", "bob", "read");
  const bytes = Buffer.alloc(200_000, "data");
  await (await (await signIn("alice")).open("disk")).write(0, bytes);
  const reader = await (await signIn("bob")).open("disk");
  expect(reader.flags & EXPORT_FLAG.readOnly).toBe(EXPORT_FLAG.readOnly);
  expect((await reader.write(1, data)).error).toBe(ERRNO.EPERM);
  for (const command of [COMMAND.trim, COMMAND.writeZeroes])
    expect((await reader.request({ command, length: 1 << 20 })).error).toBe(ERRNO.EPERM);
  expect((await reader.read(0, bytes.length)).data.equals(bytes)).toBe(true);
});

test.each([undefined, "read"] as const)(
  "changing a write grant to %s closes its connections",
  async (access) => {
    const { volumes, server, signIn } = await startSecureServer();
    await volumes.setGrant("disk", "bob", "read");
    const alice = await (await signIn("alice")).open("disk");
    const bob = await (await signIn("bob")).open("disk");
    await volumes.setGrant("disk", "alice", access);
    await vi.waitFor(() => expect(server.connectionCount).toBe(1), { interval: 2 });
    await expect(alice.write(0, data)).rejects.toThrow(CLOSED);
    expect((await bob.read(0, 1)).error).toBe(0);
  },
);

test("revoking a certificate closes its connections", async ({ onTestFinished }) => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  onTestFinished(() => void vi.useRealTimers());
  const { keyring, signIn } = await startSecureServer();
  const client = await (await signIn("alice")).open("disk");
  const revocation = { name: "alice", validKeys: [], keepUntilMs: 0 };
  keyring.revocations = () => new Map([["alice", revocation]]);
  vi.advanceTimersByTime(1_000);
  vi.useRealTimers();
  await expect(client.read(0, 1)).rejects.toThrow(CLOSED);
  await expect((await signIn("alice")).list()).rejects.toThrow("was revoked");
});
