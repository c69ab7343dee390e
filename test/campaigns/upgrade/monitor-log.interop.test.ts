/**
 * Monitors of the previous release and of this build apply one log identically (invariant M5).
 *
 * The log holds requests as clients sent them, and no response is stored. The builds may therefore
 * respond differently, but a follower exits if its tree differs from the leader's.
 */
import { expect, onTestFinished, test } from "vitest";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import type { MultiOp } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import { type Daemon, spawnKelp } from "../../harness/cluster/daemon.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import { serverMode } from "../../harness/cluster/four-letter-word.ts";
import { INTEROP_SETTINGS } from "../../harness/cluster/server-kind.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { generateScript } from "../../interop/zookeeper/generate-script.ts";
import { runScript, targetOf } from "../../interop/zookeeper/script-run.ts";
import { buildPreviousRelease, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";

const STEP_COUNT = 300;
const CREATE_TYPES = ["create", "create2", "createContainer", "createTTL"] as const;
/** All valid flags, and an invalid one. */
const FLAGS = [0, 1, 2, 3, 4, 5, 6, 7];

test("monitors of both releases keep the same tree", { timeout: 600_000 }, async ({ skip }) => {
  skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
  const [old, next] = [buildPreviousRelease(), KELP_SCRIPT];
  const ensemble = await Ensemble.create({ size: 3, settings: INTEROP_SETTINGS });
  const daemons = new Map<Member, Daemon>();
  onTestFinished(async () => {
    await Promise.all([...daemons.values()].map((daemon) => daemon.kill()));
    await ensemble.close();
  });

  // In the second round, each member recovers a store of the other build.
  const rounds = [
    [old, next, old],
    [next, old, next],
  ];
  for (const [round, scripts] of rounds.entries()) {
    for (const [index, member] of ensemble.members.entries()) {
      await daemons.get(member)?.kill();
      const script = scripts[index];
      daemons.set(member, spawnKelp(["monitor", "--config", member.configFile], { script }));
    }
    for (const [{ port }, daemon] of daemons)
      await daemon.until("the monitor serves", () => serverMode(port));

    for (const [index, member] of ensemble.members.entries()) {
      const resultType = await sendEveryCreate(ensemble, member, `/${round}-${index}`);
      expect(resultType).toBe(scripts[index] === old ? "create" : "create2");
    }
    await runScript(targetOf(ensemble), generateScript(round, STEP_COUNT), round);

    const trees = await Promise.all(ensemble.members.map((each) => readCreates(ensemble, each)));
    expect(trees[0]?.length).toBeGreaterThan(FLAGS.length);
    expect(trees).toEqual([trees[0], trees[0], trees[0]]);
    for (const daemon of daemons.values()) expect(daemon.isRunning, daemon.outputTail).toBe(true);
    await ensemble.closeClients();
  }
});

/** Sends each opcode with each flag in a multi. Returns the type of the result of a plain create2. */
async function sendEveryCreate(ensemble: Ensemble, member: Member, prefix: string) {
  const client = ensemble.client([member]);
  const fields = { data: undefined, acl: OPEN_ACL, ttl: 1e9 };
  for (const type of CREATE_TYPES) {
    for (const flags of FLAGS) {
      const path = `${prefix}-${type}-${flags}`;
      const ops: MultiOp[] = [
        { ...fields, type: "create2", path: `${path}-first`, flags: 0 },
        { ...fields, type, path, flags },
      ];
      // The builds report the invalid combinations with different errors.
      await client.multi(ops).catch((error) => {
        expect(error.code).toMatch(/BADARGUMENTS|MARSHALLINGERROR/);
      });
    }
  }
  const [result] = await client.multi([{ ...fields, type: "create2", path: prefix, flags: 0 }]);
  return result?.type;
}

async function readCreates(ensemble: Ensemble, member: Member) {
  const client = ensemble.client([member]);
  await client.sync();
  const { children } = await client.getChildren("/");
  const names = children.filter((name) => /^\d/.test(name));
  return await Promise.all(names.map(async (name) => [name, await client.exists(`/${name}`)]));
}
