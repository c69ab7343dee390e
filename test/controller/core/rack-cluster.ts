/** A controller whose hosts are in racks, and whose pools at first separate only hosts. */
import { expect } from "vitest";
import { POOL_SETTINGS } from "../../../cli/commands/pool/pool.ts";
import { assert } from "../../../cluster/base/assert.ts";
import type { HostRecord } from "../../../cluster/coordination/host-store.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { assessRacks } from "../../../controller/core/rack-checks.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { rackOf, type Tree } from "../../cluster/map/placement-fixture.ts";
import { OPERATOR } from "./controller-harness.ts";
import { Cluster, set } from "./redundancy-harness.ts";

export class RackCluster extends Cluster {
  readonly #tree: Tree;

  constructor(tree: Tree, map = buildOsdMap(tree)) {
    super(map);
    this.#tree = tree;
  }

  /** `eligible` lists the hosts with the monitor role. The first three run the monitors. */
  assess(eligible = [0, 1, 2].map((rack) => rack * this.#tree.hosts), downHost?: number) {
    this.check();
    const hosts = eligible.map((id): [string, HostRecord] => [
      `host${id}`,
      {
        id,
        address: `10.0.0.${id}`,
        roles: ["monitor"],
        secretHash: "",
        stores: [],
        isLeaving: false,
      },
    ]);
    const monitors = eligible
      .slice(0, 3)
      .map((id) => ({ name: `10.0.0.${id}:2181`, isInQuorum: id !== downHost, isLeader: false }));
    const response = this.responseTo(this.send(OPERATOR, { type: "queryStatus" }));
    assert(response?.type === "status", "expected a status");
    const { lines, provenEpoch } = assessRacks(
      this.state,
      { ...response.status, monitors },
      new Map(hosts),
    );
    const commands = lines.filter((line) => line.startsWith("kelp "));
    return { lines, commands, isProven: provenEpoch !== undefined };
  }

  followAdvice(): void {
    for (const command of this.assess().commands) {
      const [name = "", key = "", value = ""] = command.split(" ").slice(-3);
      if (command.startsWith("kelp crush rule create-replicated "))
        this.apply({
          type: "crushCreateRule",
          ruleType: "replicated",
          name,
          root: key,
          failureDomain: value,
        });
      else if (command.startsWith("kelp config set controller pool-default-rule "))
        this.state.settings = { ...this.state.settings, poolDefaultRule: value };
      else if (command.startsWith("kelp pool set "))
        this.apply(set({ ...POOL_SETTINGS[key]?.parse?.(value), name }));
      else expect.unreachable(command);
    }
  }

  /** The share of all PGs that fall below min_size when the worst rack fails. */
  measureStoppedShare(): number {
    const { map } = this;
    const pgs = [...map.poolSettings].flatMap(([pool, { minSize }]) =>
      Array.from({ length: map.pools.get(pool)?.pgNum ?? 0 }, (_, seed) => {
        const osds = membersOf(placementOf(map).pgToActing({ pool, seed }));
        return { minSize, racks: osds.map((osd) => rackOf(this.#tree, osd)) };
      }),
    );
    const countStopped = (_: unknown, failed: number) =>
      pgs.filter(({ minSize, racks }) => racks.filter((rack) => rack !== failed).length < minSize)
        .length;
    return Math.max(...Array.from({ length: this.#tree.racks }, countStopped)) / pgs.length;
  }
}
