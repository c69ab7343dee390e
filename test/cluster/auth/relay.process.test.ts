/**
 * A TCP relay in front of every port of a cluster (invariant S1). Each attack also runs without
 * TLS, where it must succeed.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { SecureCluster } from "./secure-cluster.ts";

/** One relayed connection. */
interface Link {
  /** The bytes on the wire. */
  readonly fromClient: Buffer[];
  readonly fromServer: Buffer[];
  /** The bytes that the daemon behind the port received, after decryption. */
  readonly delivered: Buffer[];
  isClosed: boolean;
}

const isUsed = ({ delivered }: Link) => delivered.length > 2;

interface Relay {
  readonly links: Link[];
  /** Replaces the next chunk that a client sends on an established connection. */
  tamper: ((chunk: Buffer, link: Link) => Buffer) | undefined;
}

class RelayedNetwork implements StreamNetwork {
  readonly relays = new Map<string, Relay>();
  /** The bytes that a daemon wrote to each connection that it dialed, before encryption. */
  readonly #written: Buffer[][] = [];

  /** Whether one of the daemons sent these bytes. */
  isGenuine(chunks: readonly Buffer[]): boolean {
    const bytes = Buffer.concat(chunks);
    return this.#written.some((each) =>
      bytes.equals(Buffer.concat(each).subarray(0, bytes.length)),
    );
  }

  readonly connect: StreamNetwork["connect"] = async (...args) => {
    const stream = await tcpNetwork.connect(...args);
    const [written, write] = [[] as Buffer[], stream.write.bind(stream)];
    this.#written.push(written);
    stream.write = (chunks) => {
      written.push(Buffer.concat(chunks));
      write(chunks);
    };
    return stream;
  };

  readonly listen: StreamNetwork["listen"] = async (address, accept, policy) => {
    const relay: Relay = { links: [], tamper: undefined };
    const upstreams = new Map<Socket, Link>();
    const record = (stream: ByteStream, chunk: Uint8Array): void => {
      const { port } = parseAddress(stream.remoteAddress);
      for (const [{ localPort }, link] of upstreams) {
        if (localPort === port) link.delivered.push(Buffer.from(chunk));
      }
    };
    const tap = (stream: ByteStream): void => {
      const start = stream.start.bind(stream);
      stream.start = (handler) =>
        start({
          ...handler,
          data: (chunk) => {
            record(stream, chunk);
            handler.data(chunk);
          },
        });
      accept(stream);
    };
    const inner = await tcpNetwork.listen("127.0.0.1:0", tap, policy);
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
      const link: Link = { fromClient: [], fromServer: [], delivered: [], isClosed: false };
      const upstream = connect({ ...parseAddress(inner.address), noDelay: true });
      relay.links.push(link);
      upstreams.set(upstream, link);
      client.on("data", (chunk: Buffer) => {
        const tamper = link.delivered.length > 2 && !link.isClosed ? relay.tamper : undefined;
        if (tamper !== undefined) relay.tamper = undefined;
        else link.fromClient.push(chunk);
        upstream.write(tamper?.(chunk, link) ?? chunk);
      });
      client.on("error", () => upstream.destroy()).on("end", () => upstream.end());
      upstream.on("data", (chunk: Buffer) => link.fromServer.push(chunk)).pipe(client);
      upstream.on("error", () => client.destroy());
      upstream.on("close", () => {
        link.isClosed = true;
        upstreams.delete(upstream);
      });
    });
    await once(server.listen(parseAddress(address)), "listening");
    const bound = `127.0.0.1:${(server.address() as { port: number }).port}`;
    this.relays.set(bound, relay);
    return { address: bound, close: () => inner.close().then(() => void server.close()) };
  };
}

const PORTS = ["client", "peer", "controller", "data", "heartbeat"] as const;
type Port = (typeof PORTS)[number];

describe.each([
  ["with TLS", true],
  ["without TLS, as a control", false],
])("%s", (_, hasTls) => {
  const network = new RelayedNetwork();
  let cluster: SecureCluster;
  let addresses: Record<Port, readonly string[]>;
  /** Text that crosses each port. */
  let secrets: Record<Port, readonly string[]>;

  beforeAll(async () => {
    cluster = await SecureCluster.start({ monitors: 3, mode: hasTls ? "always" : "off", network });
    if (hasTls) await cluster.issue("osd", "osd");
    const keyName = hasTls ? "osd" : "key";
    await Promise.all([cluster.startOsd(keyName), cluster.startOsd(keyName)]);
    const [znode = "", object = ""] = [1, 2].map(() => randomBytes(16).toString("hex"));
    const pool = await cluster.createPool("data", 2);
    await cluster.owner.client.create("/secret", Buffer.from(znode));
    const objects = await cluster.openObjects(cluster.owner);
    const data = Buffer.from(object);
    await objects.operate({ pool, object: "a" }, [{ type: "append", length: 32 }], { data });
    const osds = [...cluster.map.osds.values()];
    addresses = {
      client: cluster.clientAddresses,
      peer: cluster.peerAddresses,
      controller: [cluster.controller.address],
      data: osds.map(({ address }) => address),
      heartbeat: osds.map(({ heartbeatAddress }) => heartbeatAddress),
    };
    secrets = {
      client: [znode, loginOf(cluster.owner.keyring, "owner")],
      peer: [znode],
      controller: osds.map(({ uuid }) => uuid),
      data: [object],
      heartbeat: ["osd.0", "osd.1"],
    };
    await waitFor("every kind of port is in use", () =>
      PORTS.every((port) => linksOf(port).some(isUsed)),
    );
    await waitFor("each OSD has received heartbeats", () =>
      addresses.heartbeat.every((address) => relayAt(address).links.some(isUsed)),
    );
  });
  afterAll(() => cluster.close(), 60_000);

  const relayAt = (address: string) => assertDefined(network.relays.get(address), address);
  const linksOf = (port: Port) => addresses[port].flatMap((address) => relayAt(address).links);

  test.each(PORTS)("an eavesdropper on the %s port", (port) => {
    const chunks = linksOf(port).flatMap(({ fromClient, fromServer }) => [fromClient, fromServer]);
    const seen = Buffer.concat(chunks.flat());
    const found = secrets[port].filter((secret) => seen.includes(secret));
    expect(found).toEqual(hasTls ? [] : secrets[port]);
  });

  test.each(PORTS)("a connection replayed to the %s port", async (port) => {
    const address = addresses[port].find((each) => relayAt(each).links.some(isUsed)) ?? "";
    const { links } = relayAt(address);
    const recorded = Buffer.concat(links.find(isUsed)?.fromClient ?? []);
    const earlierCount = links.length;
    const socket = connect(parseAddress(address)).on("error", () => {});
    socket.end(recorded).resume();
    const replay = await waitFor("the daemon has closed the connection", () =>
      links
        .slice(earlierCount)
        .find(({ isClosed, fromClient: [first] }) => isClosed && first && recorded.includes(first)),
    );
    socket.destroy();
    expect(replay.delivered.length > 0).toBe(!hasTls);
  });

  test.each<[string, (chunk: Buffer) => Buffer]>([
    ["altered", (chunk) => Buffer.concat([chunk.subarray(0, -1), Buffer.of(~(chunk.at(-1) ?? 0))])],
    // Many copies, because two identical keepalives in a row could be genuine.
    ["repeated", (chunk) => Buffer.concat(new Array(64).fill(chunk))],
  ])("%s bytes on every port", async (_, change) => {
    const attack = async (port: Port): Promise<boolean> => {
      let attacked: Link | undefined;
      const setTamper = (tamper: Relay["tamper"]): void => {
        for (const address of addresses[port]) relayAt(address).tamper = tamper;
      };
      setTamper((chunk, link) => {
        attacked = link;
        setTamper(undefined);
        return change(chunk);
      });
      const link = await waitFor(`the ${port} port has traffic`, () => attacked);
      await waitFor(
        "the bytes have arrived",
        () => link.isClosed || !network.isGenuine(link.delivered),
      );
      return !network.isGenuine(link.delivered);
    };
    const hasForgery = await Promise.all(PORTS.map(attack));
    expect(hasForgery).toEqual(PORTS.map(() => !hasTls));
    if (hasTls) expect(cluster.failures).toEqual([]);
  });
});
