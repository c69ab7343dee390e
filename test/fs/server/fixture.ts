/** NFS servers without their protocol, on a fake coordinator and cluster, in virtual time. */
import { randomBytes } from "node:crypto";
import { expect, onTestFinished, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError, type PgUnavailableError } from "../../../cluster/base/error.ts";
import { epoch, type PeerName, type PoolId } from "../../../cluster/base/ids.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { ServerGroup } from "../../../fs/catalog/server-group.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { GroupMember } from "../../../fs/server/group-member.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { MemoryCluster } from "../../block/volume/memory-cluster.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { ClientFixture } from "../../cluster/zookeeper/client/client-fixture.ts";
import { DATA_POOL, FakeClient, INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { describePool, ROOT } from "../core/fixture.ts";

export const CONTROLLER_NODE = `${PATHS.controller}/candidate`;

interface ServerOptions extends Partial<FileSystemEnvironment> {
  readonly group?: string;
  readonly endpoint?: string;
}

export type Server = Awaited<ReturnType<ServerFixture["addServer"]>>;

export class ServerFixture extends ClientFixture {
  readonly cluster = new MemoryCluster(this.clock, INDEX_POOL);
  readonly deletedPools = new Set<PoolId>();
  /** The server that listens on each endpoint. */
  readonly ports = new Map<string, string>();
  outage: PgUnavailableError | undefined;
  /** The OSDs that each server cannot connect to. */
  readonly disconnectedOsds = new Map<string, PeerName[]>();
  readonly #operator = this.createEnvironment("operator", new FakeClient(this.cluster.objects));
  readonly fileSystems = new FileSystems(this.#operator);
  readonly group = new ServerGroup(this.#operator, "default");
  readonly #failures: unknown[] = [];

  constructor() {
    super(1, 4_096);
    onTestFinished(() => expect(this.#failures).toEqual([]));
  }

  async addServer(
    name: string,
    { group = "default", endpoint = name, ...overrides }: ServerOptions = {},
  ) {
    const address = `${name}:2181`;
    await this.start(address);
    const zookeeper = this.client({ servers: address, renews: true });
    const objects = new FakeClient(this.cluster.objects);
    const [onFailedChange, onTenureFailure] = [vi.fn(), vi.fn()];
    const member = new GroupMember({
      jobs: createJobRunner(this.clock),
      zookeeper,
      environment: { ...this.createEnvironment(name, objects), ...overrides },
      name,
      group,
      endpoint,
      cache: new PageCache(),
      readAhead: new ReadAheadBudget(),
      leaseMs: () => 20_000,
      fail: (error) => this.#failures.push(error),
      onFailedChange,
      onTenureFailure,
      listen: async () => {
        if (this.ports.has(endpoint)) throw new ClusterError("CANNOT_LISTEN", "the port is in use");
        this.ports.set(endpoint, name);
        return { close: async () => void this.ports.delete(endpoint) };
      },
    });
    await this.until(member.started());
    return {
      member,
      zookeeper,
      objects,
      onFailedChange,
      onTenureFailure,
      disconnect: () => this.kill(address),
    };
  }

  /** Returns the OSD clients of the current tenure. */
  async readClients() {
    return (await this.group.read())?.tenure?.clients;
  }

  /** Waits until the server is active, and looks up an export. */
  async find({ member }: { readonly member: GroupMember }, name = "home") {
    await this.untilTrue(() => member.isActive);
    return await this.until(assertDefined(member.exports, "the exports").findByName(name));
  }

  async open(server: Server, name = "home") {
    const served = assertDefined(await this.find(server, name), `export ${name}`);
    return await this.until(Promise.resolve(served.fileSystem()));
  }

  /** Creates a file of three bytes, and returns its inode number. */
  async writeFile(server: Server, name = "home"): Promise<number> {
    const fileSystem = await this.open(server, name);
    const location = { directory: ROOT_INO, name: "file" };
    const { value } = await this.until(
      fileSystem.create(ROOT, location, { type: "file", attributes: {} }),
    );
    await this.until(fileSystem.write(ROOT, value, 0, Uint8Array.of(1, 2, 3)));
    return value;
  }

  createEnvironment(label: string, objects: FakeClient): FileSystemEnvironment {
    const shared = this.cluster.createEnvironment(label, objects);
    const list: FakeClient["list"] = (pool, options) =>
      this.deletedPools.has(pool)
        ? Promise.reject(new Error("no such pool"))
        : objects.list(pool, options);
    return {
      ...shared,
      client: { ...shared.client, list },
      openLockClient: () => {
        const { name, client } = shared.openLockClient();
        const listDisconnectedOsds = () => this.disconnectedOsds.get(label) ?? [];
        return { name, client: { ...client, findOutage: () => this.outage, listDisconnectedOsds } };
      },
      findPool: () => INDEX_POOL,
      randomBytes,
      listDisconnectedOsds: () => [],
      canReachCluster: async () => !this.disconnectedOsds.get(label)?.length,
      canConnect: async (osd) => !this.disconnectedOsds.get(label)?.some((each) => each === osd),
      syncMap: async () => epoch(1),
      ensurePools: async (_, name) => (name === undefined ? INDEX_POOL : DATA_POOL),
      listPools: () => [INDEX_POOL, DATA_POOL],
      isErasureCoded: (pool) => this.cluster.objects.erasurePools.has(pool),
      describePool: (pool) => describePool(this.cluster.objects, pool),
      isRecovering: async () => false,
      isPoolDeleted: (pool) => this.deletedPools.has(pool),
      inodeGeneration: 7,
      isPoolFull: () => this.cluster.objects.isFull,
      readFreeBytes: async () => 1_000,
    };
  }
}

/** Starts the server "a" with the file system "home", which has one file and its own data pool. */
export async function startServing() {
  const fixture = new ServerFixture();
  const { fileSystems, cluster } = fixture;
  const record = await fileSystems.create("home", { pool: "data" });
  const first = await fixture.addServer("a");
  await fixture.until(ensurePath(first.zookeeper, CONTROLLER_NODE));
  const ino = await fixture.writeFile(first);
  return { fixture, fileSystems, cluster, record, first, ino };
}
