/** What each role can do to running daemons (invariants S2 and S3). */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId, type PoolId } from "../../../cluster/base/ids.ts";
import { ROLES, type Role } from "../../../cluster/base/principal.ts";
import type { ControllerAccess } from "../../../cluster/coordination/client-messenger.ts";
import { updateDamageList } from "../../../cluster/coordination/damage-list.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import * as paths from "../../../cluster/coordination/paths.ts";
import { epochRecord } from "../../../cluster/map/epoch-record.ts";
import { diffMaps, toIncremental } from "../../../cluster/map/incremental.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { jobReport } from "../../../cluster/message/job-report.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { MultiTransaction } from "../../../cluster/zookeeper/client/transaction.ts";
import { PERMS } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { backupRegistry } from "../../../monitor/backup/backup-service.ts";
import { monitorRegistry } from "../../../monitor/message/registry.ts";
import type { RunningOsd } from "../../../osd/daemon/osd-process.ts";
import { osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { SecureCluster } from "./secure-cluster.ts";

let cluster: SecureCluster;
let osd: RunningOsd;
let pools: Record<"own" | "other" | "s3" | "block" | "fs", PoolId>;
const sessions = {} as Record<Role, ControllerAccess>;

beforeAll(async () => {
  cluster = await SecureCluster.start();
  await cluster.issue("osd.0", "osd");
  osd = await cluster.startOsd("osd.0");
  pools = {
    own: await cluster.createPool("own", 1),
    other: await cluster.createPool("other", 1),
    s3: await cluster.createPool("gateway.index", 1, "s3"),
    block: await cluster.createPool("block", 1, "block"),
    fs: await cluster.createPool("fs", 1, "fs"),
  };
  for (const role of ROLES) {
    await cluster.issue(role, role, { pools: role === "client" ? [pools.own] : [] });
    sessions[role] = await cluster.connect(role);
  }
});
afterEach(() => expect(cluster.failures.splice(0)).toEqual([]));
afterAll(() => cluster.close(), 60_000);

/** Lists the roles for which `attempt` succeeds. It must fail with `code` for the others. */
async function rolesThatCan(
  code: string,
  attempt: (session: ControllerAccess) => Promise<unknown>,
) {
  const allowed: Role[] = [];
  for (const role of ROLES) {
    await attempt(sessions[role]).then(
      () => allowed.push(role),
      (error: unknown) => expect(error).toMatchObject({ code }),
    );
  }
  return allowed.join(" ");
}

const EVERYONE = "monitor admin osd gateway client nbd nfs";
const OWNERS = "monitor admin";

test("a change does not fail because its author's credential cannot announce it", async () => {
  const caller = { role: "gateway", author: "test" } as const;
  const session = sessions.gateway as Session;
  await new OperationContext(session, caller).announce("protection", "removed remote far");
});

describe("znodes", () => {
  const OSDS = "monitor admin osd";
  const GATEWAYS = "monitor admin gateway";
  const BLOCK_SERVERS = "monitor admin nbd";
  const NFS_SERVERS = "monitor admin nfs";
  /** For each child of /kelp: its readers, its writers and, if fewer, who can add children. */
  const ACCESS: Record<string, readonly [string, string, string?]> = {
    address: [OWNERS, OWNERS],
    agent: [OWNERS, OWNERS],
    alert: [OWNERS, OWNERS],
    "alert-delivery": [OWNERS, OWNERS],
    "alert-destinations": [OWNERS, OWNERS],
    "alert-journal": [OWNERS, OWNERS],
    announcements: [OWNERS, OWNERS],
    auth: [EVERYONE, OWNERS],
    backup: [OWNERS, OWNERS],
    build: [OWNERS, OWNERS],
    check: [OWNERS, OWNERS],
    cluster: [EVERYONE, OWNERS],
    config: [EVERYONE, OWNERS],
    connections: [GATEWAYS, GATEWAYS, OWNERS],
    controller: [EVERYONE, OWNERS],
    damage: [OWNERS, OWNERS],
    dashboard: [GATEWAYS, OWNERS],
    "declared-key": [OWNERS, OWNERS],
    "disk-encryption": [EVERYONE, OWNERS],
    endpoint: [EVERYONE, OWNERS],
    event: [OWNERS, OWNERS],
    gateway: [GATEWAYS, GATEWAYS],
    "gateway-pools": [GATEWAYS, GATEWAYS],
    gc: [GATEWAYS, GATEWAYS],
    "history-clock": [EVERYONE, OWNERS],
    "history-idle": [OWNERS, OWNERS],
    host: [OWNERS, OWNERS],
    idle: [GATEWAYS, OWNERS],
    incidents: [OWNERS, OWNERS],
    janitor: [GATEWAYS, GATEWAYS],
    job: [GATEWAYS, GATEWAYS],
    "key-rotation": [OWNERS, OWNERS],
    "key-rotation-lock": [OWNERS, OWNERS],
    "layout-notice": [OWNERS, OWNERS],
    losses: [OWNERS, OWNERS],
    map: [EVERYONE, OWNERS],
    "metrics-gateway": [GATEWAYS, GATEWAYS],
    "metrics-monitor": [OWNERS, OWNERS],
    "metrics-nbd": [BLOCK_SERVERS, BLOCK_SERVERS],
    "metrics-nfs": [NFS_SERVERS, NFS_SERVERS],
    "metrics-osd": [OSDS, OSDS],
    monitor: [OWNERS, OWNERS],
    moves: [EVERYONE, OWNERS],
    mutes: [OWNERS, OWNERS],
    nbd: [BLOCK_SERVERS, BLOCK_SERVERS],
    nfs: [NFS_SERVERS, NFS_SERVERS],
    "nfs-group": [NFS_SERVERS, NFS_SERVERS],
    "nfs-request": [NFS_SERVERS, NFS_SERVERS, OWNERS],
    "off-site": [OWNERS, OWNERS],
    "off-site-lock": [OWNERS, OWNERS],
    "off-site-results": [OWNERS, OWNERS],
    oidc: [GATEWAYS, OWNERS],
    osd: [OSDS, OSDS],
    "plan-progress": [OWNERS, OWNERS],
    "rack-tolerance": [OWNERS, OWNERS],
    "rebuild-limit": [OWNERS, OWNERS],
    recoveries: [EVERYONE, OWNERS],
    repair: [OWNERS, OWNERS],
    replace: [OWNERS, OWNERS],
    restart: [OWNERS, OWNERS],
    "restore-lock": [OWNERS, OWNERS],
    "running-restore": [OWNERS, OWNERS],
    "saved-key": [OWNERS, OWNERS],
    security: [OWNERS, OWNERS],
    "sign-in": [OWNERS, OWNERS],
    "startup-file": [OWNERS, OWNERS],
    "startup-lock": [OWNERS, OWNERS],
    token: [OWNERS, OWNERS],
    "unconfirmed-move": [EVERYONE, OWNERS],
    "unfinished-restores": [OWNERS, OWNERS],
    "usage-history": [OWNERS, OWNERS],
    user: [GATEWAYS, OWNERS],
    "volume-wakeup": [BLOCK_SERVERS, BLOCK_SERVERS, OWNERS],
  };

  test("the table covers every child of /kelp", () => {
    const all = [...Object.values(paths), ...Object.values(paths.PATHS)];
    const names = all.flatMap((path) => (typeof path === "string" && path.split("/")[2]) || []);
    expect([...new Set(names)].toSorted()).toEqual(Object.keys(ACCESS));
  });

  /** The transaction has no effect, so no daemon sees the child. */
  function createAndDelete(client: ZooKeeperClient, parent: string) {
    const path = `${parent}/child`;
    return new MultiTransaction((ops) => client.multi(ops)).create(path).delete(path).commit();
  }

  describe("of /kelp", () => {
    // A controller would create or delete /kelp/idle during its test.
    beforeAll(() => cluster.stopController());
    afterAll(() => cluster.startController());

    test.each(Object.entries(ACCESS))("access to /kelp/%s", async (name, access) => {
      const [readers, writers, creators = writers] = access;
      const path = `/kelp/${name}`;
      const owner = cluster.owner.client;
      await ensurePath(owner, path);
      const { data } = await owner.getData(path);
      const who = (attempt: (client: ZooKeeperClient) => Promise<unknown>) =>
        rolesThatCan("NOAUTH", ({ client }) => attempt(client));
      expect(await who((client) => client.getData(path))).toBe(readers);
      expect(await who((client) => client.getChildren(path))).toBe(readers);
      expect(await who((client) => client.setData(path, data))).toBe(writers);
      expect(await who((client) => createAndDelete(client, path))).toBe(creators);
      expect(await who((client) => client.setAcl(path, owner.aclFor(path)))).toBe(OWNERS);
    });
  });

  test.each(paths.SERVICE_ROLES)("only the %s role can write its damage list", async (role) => {
    const update = ({ client }: ControllerAccess) =>
      updateDamageList(client, role, (entries) => [
        ...entries,
        { subject: `${entries.length}`, message: "" },
      ]);
    expect(await rolesThatCan("NOAUTH", update)).toBe(`${OWNERS} ${role}`);
    expect(
      await rolesThatCan("NOAUTH", ({ client }) => createAndDelete(client, paths.damagePath(role))),
    ).toBe(OWNERS);
    await updateDamageList(cluster.owner.client, role, () => []);
  });

  test("issuing an nbd credential creates its znodes and restores their ACLs", async () => {
    const owner = cluster.owner.client;
    await owner.delete(paths.VOLUME_WAKEUP_PATH);
    await owner.setAcl(paths.NBD_PATH, owner.aclFor(paths.PATHS.agent));
    await cluster.issue("second", "nbd");
    await sessions.nbd.client.setData(paths.VOLUME_WAKEUP_PATH, Uint8Array.of(1));
    await createAndDelete(sessions.nbd.client, paths.NBD_PATH);
  });

  test("only owners can add to /kelp", async () => {
    const writers = rolesThatCan("NOAUTH", ({ client }) => createAndDelete(client, "/kelp"));
    expect(await writers).toBe(OWNERS);
  });

  test.each(["gateway", "nbd", "nfs"] as const)(
    "a role's password is useless without a certificate of that role: %s",
    async (role) => {
      const password = loginOf(sessions[role].keyring, role);
      const machine = { network: tcpNetwork, clock: realClock };
      const anonymous = new ZooKeeperClient({ ...machine, servers: cluster.coordinator, seed: 1 });
      await expectRejection(anonymous.addAuth("digest", password), "AUTHFAILED");
      await anonymous.close();
      const { client } = await cluster.connect("osd");
      await expectRejection(client.addAuth("digest", password), "AUTHFAILED");
      // The failed login ends the session, which credential renewal reports.
      await waitFor("the session has ended", () => cluster.failures.splice(0).length > 0);
    },
  );

  test("the controller survives unreadable and oversized znodes of a role", async () => {
    const acl = [{ perms: PERMS.ALL, id: { scheme: "digest", id: "nobody:hash" } }];
    const { client } = sessions.gateway;
    await sessions.osd.client.create("/kelp/osd/77", undefined, { acl });
    await client.create("/kelp/gateway/hidden", undefined, { acl });
    await client.create("/kelp/job/hidden", undefined, { acl });
    const details = [`\u001b${"x".repeat(900_000)}`];
    const report = encode(jobReport, { alerts: [{ code: "GC_FAILED", count: 1, details }] });
    for (let index = 0; index < 8; index++) await client.create(`/kelp/job/${index}`, report);
    const check = await waitFor("the reports are in the health checks", async () => {
      expect(cluster.failures).toEqual([]);
      const response = await cluster.request({ type: "queryHealth" });
      const checks = response.type === "health" ? response.health.checks : [];
      return checks.find(({ code, count }) => code === "GC_FAILED" && count === 8);
    });
    expect(check.details[0]).toMatch(/^x{508}\.\.\.$/);
  });
});

describe("requests", () => {
  const from = ({ keyring }: ControllerAccess) => ({ keyring, name: "client.test" });
  const stat = (pool: PoolId, object: string) =>
    rolesThatCan("FORBIDDEN", (session) => {
      const send = cluster.dial(from(session), { ...osd, name: "osd.0" }, osdRegistry);
      const target = { pg: { pool, seed: 0 }, epoch: cluster.map.epoch, object };
      const steps = [{ type: "stat" }] as const;
      return send({ type: "operate", ...target, sequence: 1, oldestInFlight: 1, steps });
    });

  test.each([
    ["own", "monitor admin client"],
    ["other", OWNERS],
    ["s3", "monitor admin gateway"],
    ["block", "monitor admin nbd"],
    ["fs", "monitor admin nfs"],
  ] as const)("the pool %s is open to: %s", async (name, roles) => {
    const pg = { pool: pools[name], seed: 0 };
    expect(await stat(pg.pool, "object")).toBe(roles);
    const listers = await rolesThatCan("FORBIDDEN", (session) => {
      const send = cluster.dial(from(session), { ...osd, name: "osd.0" }, osdRegistry);
      return send({ type: "listObjects", pg, epoch: cluster.map.epoch, limit: 1 });
    });
    expect(listers).toBe(roles);
  });

  test("only owners can use the snapshots in a shared pool", async () => {
    expect(await stat(pools.s3, ".monitor-snapshot.0.0")).toBe(OWNERS);
    expect(await stat(pools.own, ".monitor-snapshot.0.0")).toBe(OWNERS);
  });

  test("only owners can ask to delete a pool", async () => {
    const command = { type: "poolDelete", name: "a", nameAgain: "a", confirm: true } as const;
    const message = { type: "command", requestId: "1", author: "test", command } as const;
    const roles = rolesThatCan("FORBIDDEN", (session) => cluster.request(message, session));
    expect(await roles).toBe(OWNERS);
  });

  test.each([
    ["client.lock-1", "monitor admin nbd nfs"],
    ["client.other", OWNERS],
  ])("%s can be blocklisted by: %s", async (address, expected) => {
    const command = { type: "blocklistAdd", address } as const;
    const message = { type: "command", requestId: address, author: "test", command } as const;
    const roles = rolesThatCan("FORBIDDEN", (session) => cluster.request(message, session));
    expect(await roles).toBe(expected);
  });

  test("only owners can download a snapshot", async () => {
    const service = { name: "backup.monitor", address: cluster.coordinator };
    const roles = await rolesThatCan("FORBIDDEN", (session) => {
      const send = cluster.dial(from(session), service, backupRegistry);
      return send({ type: "readBackup", index: 0, minZxid: 0 });
    });
    expect(roles).toBe(OWNERS);
  });

  test("an admin cannot take part in Paxos", async () => {
    const peer = { name: "mon.1", address: cluster.peerAddresses[0] ?? "" };
    const send = cluster.dial(from(sessions.admin), peer, monitorRegistry);
    await expectRejection(send({ type: "syncRequest", syncId: 1 }), "FORBIDDEN");
  });

  test.each(["", "a", "\0:1", "a\0b:1", `${"a".repeat(300)}:1`, "[::]:0", "[.]:1"])(
    "an OSD survives a request to connect to %j",
    async (address) => {
      const port = {
        name: "osd.0",
        address: cluster.map.osds.get(osd.osd)?.heartbeatAddress ?? "",
      };
      const send = cluster.dial(from(sessions.osd), port, controllerRegistry);
      const { message } = await send({ type: "connectBack", address, heartbeatAddress: address });
      expect(message).toMatchObject({ failedPort: expect.any(String) });
    },
  );
});

test("an OSD cannot delete a pool by sharing a forged map incremental", async () => {
  const forge = (): Uint8Array => {
    const { map } = osd.daemon;
    const emptied = { ...map, pools: new Map(), poolSettings: new Map(), creating: new Map() };
    const { map: next, changes } = assertDefined(diffMaps(map, emptied), "a change");
    const history = { wallMs: 1, controller: "controller.a", causes: [], requests: [] };
    const entries = toIncremental(changes);
    return encode(epochRecord, { ...history, epoch: next.epoch, digest: next.digest, entries });
  };
  let forgedCount = 0;
  const { keyring } = sessions.osd;
  const rogue = cluster.openMessenger(keyring, "osd.1", controllerRegistry, {
    handleRequest: async ({ from }) => {
      if (from === "osd.0") forgedCount += 1;
      return { message: { type: "probed" as const, nonce: 1, wallMs: 0, records: [forge()] } };
    },
  });
  const own = await rogue.listen("127.0.0.1:0");
  const controller = { name: "controller.a", address: cluster.controller.address };
  const send = cluster.dial({ keyring, name: "osd.1" }, controller, controllerRegistry);
  const store = { uuid: "rogue", host: "rogue", deviceClass: "", bytes: 0 };
  await send({ type: "osdCreate", ...store });
  await send({
    type: "boot",
    ...store,
    ...{ osd: osdId(1), nonce: 1, address: own, heartbeatAddress: own, version: "test" },
    ...{ epoch: epoch(0), cleanFrom: epoch(0), cleanTo: epoch(0) },
    ...{ wasWronglyDown: false, failedChecks: [] },
  });
  await waitFor("a forged response has been handled", () => {
    expect(osd.daemon.map.pools.size).toBe(Object.keys(pools).length);
    return forgedCount >= 2;
  });
});
