/**
 * Reads the facts for `planReconciliation` in monitor-plan.ts, and performs the actions that it
 * returns. Changes to this host's layout and daemons are left to the `adopt` callback.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Hosts } from "../../cluster/coordination/host-store.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { findAncestor } from "../../controller/edit/crush-ancestry.ts";
import type { JoinedLayout } from "../layout/layout.ts";
import { selectListening } from "./address-change.ts";
import {
  type ClusterView,
  type Ensemble,
  listMonitorAddresses,
  type MonitorAction,
  type MonitorFacts,
  needsProbe,
  needsRacks,
  planReconciliation,
} from "./monitor-plan.ts";
import { storeServerLines } from "./server-lines.ts";

export interface MonitorReconcilerOptions {
  readonly client: ZooKeeperClient;
  readonly keyring: Pick<Keyring, "hasClusterKey">;
  readonly layout: () => JoinedLayout;
  /** Returns undefined until the host records have been read, and without the cluster key. */
  readonly hosts: () => Hosts | undefined;
  /** Returns the hosts whose agent is up, or undefined in the same cases as `hosts`. */
  readonly running: () => ReadonlySet<string> | undefined;
  /**
   * Saves the ensemble in the layout, and starts or stops this host's monitor. If the layout has no
   * monitor, a changed ensemble also deletes the Paxos store of an earlier one (see `planAdoption`).
   */
  readonly adopt: (ensemble: Ensemble) => Promise<void>;
}

export class MonitorReconciler {
  readonly #options: MonitorReconcilerOptions;
  #syncedSession: bigint | undefined;

  constructor(options: MonitorReconcilerOptions) {
    this.#options = options;
  }

  /** Runs one round. After a failure, the next round starts again from fresh facts. */
  async reconcile(): Promise<void> {
    const view = await this.#readView();
    if (view === undefined) return;
    const rackOf = await this.#readRacks(view);
    const listening = await probeMonitors(view);
    await this.#perform(planReconciliation({ ...view, rackOf, listening }));
  }

  /** Returns undefined while an agent with the cluster key is still reading the hosts. */
  async #readView(): Promise<ClusterView | undefined> {
    const { client, keyring } = this.#options;
    // Sync first, because a lagging monitor could return a configuration from before this host joined.
    // `adopt` would stop the host's monitor, and a later round would delete that voter's Paxos store.
    // Reads within a session never go back in time, so one sync per session is enough.
    if (this.#syncedSession !== client.sessionId) await client.sync();
    this.#syncedSession = client.sessionId;
    const config = await client.getConfig();
    const hosts = this.#options.hosts();
    const running = this.#options.running();
    const hasReadHosts = hosts !== undefined && running !== undefined;
    if (keyring.hasClusterKey && !hasReadHosts) return undefined;
    return { config, layout: this.#options.layout(), hosts, running: running ?? new Set() };
  }

  async #readRacks(view: ClusterView): Promise<MonitorFacts["rackOf"]> {
    if (!needsRacks(view)) return () => undefined;
    const { crush } = await readLatestMap(this.#options.client);
    return (host) => findAncestor(crush, host, "rack");
  }

  async #perform(actions: readonly MonitorAction[]): Promise<void> {
    const { client, layout, adopt } = this.#options;
    for (const action of actions) {
      switch (action.type) {
        case "adoptEnsemble":
          await adopt(action.ensemble);
          break;
        case "reportAddressConflict":
          throw addressConflictError(layout(), action.recordedAddress);
        case "moveServers": {
          const isStored = await storeServerLines(client, action.lines, action.version);
          // The configuration has a new version now, so any further change would be refused.
          if (isStored) return;
          break;
        }
        case "changeMembership":
          // The leader refuses this until the joining monitors have caught up.
          await client.reconfigure({
            joiningServers: action.joiningLines.join(",") || undefined,
            leavingServers: action.leavingIds.join(",") || undefined,
            newMembers: undefined,
            curConfigId: action.version,
          });
          break;
      }
    }
  }
}

async function probeMonitors(view: ClusterView): Promise<string[]> {
  if (!needsProbe(view)) return [];
  return await selectListening(listMonitorAddresses(view));
}

function addressConflictError({ address, member }: JoinedLayout, recordedAddress: string): Error {
  const fix = `if that is wrong, run kelp host set-address ${member.name}=${address}`;
  return new Error(`the cluster expects ${member.name} at ${recordedAddress}; ${fix}`);
}
