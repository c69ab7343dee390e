/** Which connections and certificates are accepted, over real sockets (invariants S1 and S3). */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { formatPrivateKey } from "../../../cluster/auth/credential.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import type { Revocation } from "../../../cluster/auth/revocations.ts";
import { ClusterTlsPolicy, CoordinatorTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { createRegistry, type MessageOf, messageBody } from "../../../cluster/wire/registry.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import {
  HOUR_MS,
  issueKeyring,
  newClusterKeyring,
  openMessenger,
  rotationStages,
} from "./credential-fixture.ts";

const registry = createRegistry(
  { open: { id: 0x0100, body: messageBody({}) }, closed: { id: 0x0101, body: messageBody({}) } },
  (_, { type }) => type === "open",
);
type Handler = Partial<TransportHandler<MessageOf<typeof registry>>>;
const SERVER = peerName("osd.1");
const OPEN = { message: { type: "open" } } as const;

async function serve(keyring: Keyring, handler?: Handler): Promise<string> {
  const messenger = openMessenger(keyring, SERVER, registry, handler);
  onTestFinished(() => messenger.close(0));
  return await messenger.listen("127.0.0.1:0");
}

function dial(keyring: Keyring, address: string, name = "client.a") {
  const messenger = openMessenger(keyring, name, registry);
  onTestFinished(() => messenger.close(0));
  messenger.route(SERVER, address);
  return messenger;
}

/** Connects without the checks that Kelp applies to its own certificate and to the server. */
function connectRaw({ credential }: Keyring, address: string, session?: Buffer) {
  const { privateKey, certificate } = assertDefined(credential, "a credential");
  const identity = { key: formatPrivateKey(privateKey), cert: certificate.toString() };
  const options = { ...identity, rejectUnauthorized: false, ...(session && { session }) };
  const socket = connect({ ...parseAddress(address), ...options }).on("error", () => {});
  onTestFinished(() => void socket.destroy());
  return socket;
}

async function readFirstChunk(socket: ReturnType<typeof connectRaw>): Promise<string> {
  return String((await once(socket, "data"))[0]);
}

function revoke(keyring: Keyring, name: string, validKeys: Revocation["validKeys"] = []): void {
  keyring.revocations = () => new Map([[name, { name, validKeys, keepUntilMs: 0 }]]);
}

describe("the choice of TLS", () => {
  test.each([
    ["auto", "127.0.0.1", true],
    ["auto", "::ffff:127.0.0.1", true],
    ["auto", "::1", true],
    ["auto", "10.0.0.1", false],
    ["auto", "localhost.example.com", false],
    ["auto", "", false],
    ["always", "127.0.0.1", false],
    ["off", "10.0.0.1", true],
  ] as const)("in mode %s, plaintext with %j is allowed: %s", (mode, host, isAllowed) => {
    const policy = new ClusterTlsPolicy(newClusterKeyring({ mode }));
    expect(policy.allowsPlaintext(host)).toBe(isAllowed);
  });

  test("a daemon with a credential refuses plaintext", async () => {
    const cluster = newClusterKeyring();
    const address = await serve(await issueKeyring(cluster, "osd", "osd.1"));
    const request = dial(cluster, address).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", "this port requires TLS");
  });

  test("the cluster key dials loopback with TLS once a credential has been issued", async () => {
    const cluster = newClusterKeyring();
    const address = await serve(cluster);
    expect((await dial(cluster, address).request(SERVER, OPEN)).principal).toBeUndefined();
    cluster.hasIssuedCredentials = true;
    expect((await dial(cluster, address).request(SERVER, OPEN)).principal?.role).toBe("monitor");
  });
});

describe("a server refuses", () => {
  test.each([
    ["a foreign certificate", 0, "the certificate was not issued by this cluster's CA"],
    ["an expired certificate", -2, 'client credential "a" expired at '],
    ["a certificate from the future", 2, "the certificate is not valid yet; check the clocks"],
  ])("%s", async (_, offsetHours, reason) => {
    const cluster = newClusterKeyring();
    const issuer = offsetHours === 0 ? newClusterKeyring() : cluster;
    const keyring = await issueKeyring(issuer, "client", "a", Date.now() + offsetHours * HOUR_MS);
    expect(await readFirstChunk(connectRaw(keyring, await serve(cluster)))).toContain(reason);
  });

  test("a client without a certificate", async () => {
    const address = await serve(newClusterKeyring());
    const socket = connect({ ...parseAddress(address), rejectUnauthorized: false });
    expect(await readFirstChunk(socket)).toContain("a certificate from the cluster's CA");
    socket.destroy();
  });

  test("a resumed session whose certificate has expired", async () => {
    const cluster = newClusterKeyring();
    const [keyring, address] = [await issueKeyring(cluster, "client", "a"), await serve(cluster)];
    const [session] = await once(connectRaw(keyring, address).resume(), "session");
    const clock = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 2 * HOUR_MS);
    onTestFinished(() => clock.mockRestore());
    const socket = connectRaw(keyring, address, session);
    expect(await readFirstChunk(socket)).toContain('client credential "a" expired at ');
    expect(socket.isSessionReused()).toBe(true);
  });

  test("a revoked certificate, and closes its connections", async () => {
    const cluster = newClusterKeyring();
    const signals: AbortSignal[] = [];
    const address = await serve(cluster, {
      handleRequest: async (_, { signal }) => {
        signals.push(signal);
        await once(signal, "abort");
        return OPEN;
      },
    });
    const keyring = await issueKeyring(cluster, "client", "a");
    const held = dial(keyring, address).request(SERVER, OPEN, { timeoutMs: 10_000 });
    await expect.poll(() => signals.length, { timeout: 10_000 }).toBe(1);
    revoke(cluster, "a");
    await expectRejection(held, "CONNECTION_LOST");
    await expect.poll(() => signals[0]?.aborted).toBe(true);
    const request = dial(keyring, address).request(SERVER, OPEN, { timeoutMs: 10_000 });
    await expectRejection(request, "UNREACHABLE", 'client credential "a" was revoked');
  });

  test("a replaced key after its grace period", async () => {
    const cluster = newClusterKeyring();
    const [keyring, address] = [await issueKeyring(cluster, "client", "a"), await serve(cluster)];
    const keyId = keyring.credential?.principal.keyId ?? "";
    revoke(cluster, "a", [{ keyId: "new" }, { keyId, untilMs: Date.now() + HOUR_MS }]);
    await dial(keyring, address).request(SERVER, OPEN);
    revoke(cluster, "a", [{ keyId: "new" }, { keyId, untilMs: Date.now() - 1 }]);
    const request = dial(keyring, address).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", "revoked and replaced; install the new file");
  });

  test("every credential until it has a revocation list", async () => {
    const cluster = new Keyring(randomBytes(32));
    const keyring = await issueKeyring(cluster, "client", "a");
    const request = dial(keyring, await serve(cluster)).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", "no revocation list is loaded");
  });

  test("a peer name that does not fit the certificate", async () => {
    const cluster = newClusterKeyring();
    const keyring = await issueKeyring(cluster, "client", "a");
    const request = dial(keyring, await serve(cluster), "osd.2").request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", 'client credential "a" cannot act as osd.2');
  });

  test("a request or one-way message that the role may not send", async () => {
    const cluster = newClusterKeyring();
    const receive = vi.fn();
    const address = await serve(cluster, { receive });
    const client = dial(await issueKeyring(cluster, "client", "a"), address);
    const closed = { message: { type: "closed" } } as const;
    await expectRejection(client.request(SERVER, closed), "FORBIDDEN", 'credential "a"');
    client.send(SERVER, closed);
    await expectRejection(client.request(SERVER, OPEN), "CONNECTION_LOST");
    expect(receive).not.toHaveBeenCalled();
  });
});

describe("a client refuses", () => {
  test("a server of another cluster", async () => {
    const keyring = await issueKeyring(newClusterKeyring(), "client", "a");
    const request = dial(keyring, await serve(newClusterKeyring())).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", "was not issued by this cluster's CA");
  });

  test("a server whose name does not fit its certificate", async () => {
    const cluster = newClusterKeyring({ mode: "always" });
    const address = await serve(await issueKeyring(cluster, "osd", "osd.2"));
    const request = dial(cluster, address).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", 'osd credential "osd.2" cannot act as osd.1');
  });

  test("to use its own expired certificate", async () => {
    const cluster = newClusterKeyring();
    const keyring = await issueKeyring(cluster, "client", "a", Date.now() - 2 * HOUR_MS);
    const request = dial(keyring, await serve(cluster)).request(SERVER, OPEN);
    await expectRejection(request, "UNREACHABLE", "kelp auth rotate");
  });

  test("a coordinator that has only a credential", async () => {
    const cluster = newClusterKeyring({ mode: "always" });
    const address = await serve(await issueKeyring(cluster, "osd", "osd.1"));
    const { signal } = new AbortController();
    const connecting = tcpNetwork.connect(address, signal, new CoordinatorTlsPolicy(cluster));
    await expectRejection(connecting, "UNREACHABLE", "is not a monitor");
  });
});

test("a client without a certificate accepts only a coordinator with its cluster key (S33)", async () => {
  const { before, switched } = rotationStages(
    newClusterKeyring({ mode: "auto", coordinator: "verified" }),
  );
  const policy = new CoordinatorTlsPolicy(switched);
  expect(policy.allowsPlaintext("127.0.0.1")).toBe(false);
  expect((await policy.identity("127.0.0.1")).cert).toBeUndefined();
  expect((await policy.identity("192.0.2.1")).cert).toBeDefined();
  const isAdmitted = async (server: Keyring) => {
    const { certificate } = await server.certificate();
    return typeof policy.admit({ host: "127.0.0.1", certificate, error: undefined }) !== "string";
  };
  const servers = [switched, before, newClusterKeyring(), await issueKeyring(switched, "osd", "a")];
  expect(await Promise.all(servers.map(isAdmitted))).toEqual([true, false, false, false]);
});

describe("during a rotation of the cluster key", () => {
  test.each(["always", "off"] as const)(
    "a server must have the client's current key (TLS %s)",
    async (mode) => {
      const stages = Object.entries(rotationStages(newClusterKeyring({ mode })));
      const accepted: Record<string, string[]> = {};
      for (const [server, keyring] of stages) {
        const address = await serve(keyring);
        const attempts = stages.map(([name, client]) =>
          dial(client, address, `client.${name}`)
            .request(SERVER, OPEN)
            .then(
              () => [name],
              () => [],
            ),
        );
        accepted[server] = (await Promise.all(attempts)).flat();
      }
      const all = stages.map(([name]) => name);
      expect(accepted).toEqual({
        before: ["before", "accept"],
        accept: all,
        switched: all,
        retire: ["switched", "retire"],
      });
    },
  );

  test("third-party clients see the old CA until it is retired", async () => {
    const { before, switched } = rotationStages();
    const socket = connect({
      ...parseAddress(await serve(switched)),
      ca: await before.exportAuthorities(),
    });
    onTestFinished(() => void socket.destroy());
    await once(socket, "secureConnect");
    expect(socket.authorized).toBe(true);
  });

  test("the old key cannot pose as an external coordinator", async () => {
    const coordinator = { ca: await newClusterKeyring().exportAuthorities() };
    const { before, switched } = rotationStages(newClusterKeyring({ mode: "always", coordinator }));
    const policy = new CoordinatorTlsPolicy(switched);
    await policy.identity();
    const { certificate } = await before.certificate();
    expect(policy.admit({ certificate, error: undefined })).toBeTypeOf("string");
  });
});
