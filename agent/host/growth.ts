/** How the monitors and the built-in pools follow the number of hosts. */

import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { removeCentral, setCentralConfig } from "../../cluster/coordination/central-config.ts";
import {
  type ControllerAccess,
  withControllerClient,
} from "../../cluster/coordination/client-messenger.ts";
import { executeCommand } from "../../cluster/coordination/host-osds.ts";
import {
  type HostRecord,
  type Hosts,
  readHostTotals,
  writeHostTotals,
} from "../../cluster/coordination/host-store.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import { BLOCK_POOL_NAME, FS_POOL_NAME } from "../../cluster/map/pool-info.ts";
import { MAX_PG_PAGE_SIZE, type PgRow } from "../../cluster/message/query.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { controllerConfig } from "../../monitor/controller/daemon/controller-config.ts";

/** The number of monitors and of replicas that a cluster grows to. */
export const REDUNDANCY = 3;
export const POOL_SIZE_SETTING = { who: "controller", name: "pool-default-size" } as const;

export interface MonitorChange {
  readonly joining: readonly HostRecord[];
  /** Server IDs. */
  readonly leaving: readonly number[];
}

/**
 * Decides the next membership change. Two voters tolerate no failure and have twice the chance of
 * one, so a single monitor stays alone until two more can join together. `running` names the hosts
 * whose agent is up. A member without a host record was added by hand, and is left alone.
 */
export function planMonitors(
  hosts: Hosts,
  running: Pick<ReadonlySet<string>, "has">,
  members: readonly number[],
): MonitorChange {
  const records = [...hosts.values()];
  const leaving = members.filter((id) => records.some((host) => host.id === id && host.isLeaving));
  const stayingCount = members.length - leaving.length;
  const candidates = [...hosts]
    .filter(([name, host]) => running.has(name) && host.roles.includes("monitor"))
    .flatMap(([, host]) => (host.isLeaving || members.includes(host.id) ? [] : [host]))
    .toSorted((left, right) => left.id - right.id);
  const target = stayingCount + candidates.length >= REDUNDANCY ? REDUNDANCY : 1;
  const joining = candidates.slice(0, Math.max(0, target - stayingCount));
  return { joining, leaving: stayingCount + joining.length > 0 ? leaving : [] };
}

/**
 * Adds one replica to the built-in pools if another host has OSDs. Returns the size that they have
 * reached. From three on, their size is left to the operator.
 */
export async function growPools(access: ControllerAccess): Promise<number> {
  const { client } = access;
  const totals = await readHostTotals(client);
  const { replicas } = totals;
  if (replicas >= REDUNDANCY) return replicas;
  const map = await readLatestMap(client);
  const hosts = new Set([...map.osds.values()].flatMap(({ up, host }) => (up ? [host] : [])));
  const pools = await readRecordedPools(client);
  if (hosts.size <= replicas || pools === undefined) return replicas;
  const size = replicas + 1;
  for (const pool of [pools.index, pools.data, ...listServicePools(map)]) {
    const settings = map.poolSettings.get(pool);
    if (settings === undefined || settings.size >= size) continue;
    // The operator may have lowered the size to remove a host, so the pool can be two steps behind.
    const next = settings.size + 1;
    // The third replica raises min_size to 2, which would block a PG that still has only one.
    if (next === REDUNDANCY && !(await hasTwoReplicas(access, pool))) return replicas;
    const { name } = settings;
    await executeCommand(access, "agent", { type: "poolSet", name, size: next, confirm: false });
    if (next < size) return replicas;
  }
  if (size === REDUNDANCY) await removeCentral(client, POOL_SIZE_SETTING);
  else {
    const setting = { ...POOL_SIZE_SETTING, text: `${size}` };
    await setCentralConfig(client, { controller: controllerConfig }, setting);
  }
  // A pool that was created in the meantime has the previous default size.
  if (listServicePools(await readLatestMap(client)).join() !== listServicePools(map).join())
    return replicas;
  await writeHostTotals(client, { ...totals, replicas: size });
  return size;
}

/** The pools of volumes and file systems. They are found by name, because they are tagged later. */
function listServicePools({ poolSettings }: OsdMap): PoolId[] {
  const names: readonly string[] = [BLOCK_POOL_NAME, FS_POOL_NAME];
  return [...poolSettings].flatMap(([id, { name }]) => (names.includes(name) ? [id] : []));
}

function hasTwoReplicas(access: ControllerAccess, pool: PoolId): Promise<boolean> {
  const filter = { pool, states: 0, unknown: false };
  const isComplete = ({ state, acting }: PgRow): boolean =>
    acting.length >= 2 && isInState(state, "active") && !isInState(state, "degraded");
  return withControllerClient(access, async (controller) => {
    let after: PgId | undefined;
    do {
      const query = { type: "queryPgs", filter, after, limit: MAX_PG_PAGE_SIZE } as const;
      const page = await controller.request(query);
      if (page.type !== "pgs" || !page.rows.every(isComplete)) return false;
      after = page.next;
    } while (after !== undefined);
    return true;
  });
}

/** The details of TOO_FEW_HOSTS. `monitors` is undefined with an external coordinator. */
export function describeShortfall(hosts: Hosts, replicas: number, monitors?: number): string[] {
  const advise = (role: "osd" | "monitor", requirement: string): string => {
    const eligible = [...hosts.values()].filter((host) => host.roles.includes(role));
    const missing = REDUNDANCY - eligible.length;
    if (missing <= 0) return "more are added once the other hosts are ready";
    return `join ${formatQuantity(missing, "more host")} with ${requirement}`;
  };
  const details: string[] = [];
  if (replicas < REDUNDANCY) {
    details.push(
      `replicated data has ${formatQuantity(replicas, "replica")}; ${advise("osd", "disks")}`,
    );
  }
  if (monitors !== undefined && monitors < REDUNDANCY) {
    const advice = advise("monitor", "the monitor role");
    details.push(`the cluster has ${formatQuantity(monitors, "monitor")}; ${advice}`);
  }
  return details;
}
