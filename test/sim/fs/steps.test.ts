/** Interrupts each operation, its garbage collection and its checkpoint at every mutation. */
import { describe, expect, test } from "vitest";
import { OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { expectConsistent, readTree } from "./audit.ts";
import { at, DIRECTORY, FILE, runScript, SETTLE_MS, type Stage } from "./script.ts";
import { MANY_EXTENTS, writeManyExtents } from "./workload.ts";

/** Garbage collection deletes hundreds of objects in the same way, so later ones are skipped. */
const MAX_DATA_STEPS = 2;

const OPERATIONS: Record<string, (stage: Stage) => Promise<unknown>> = {
  "a create": ({ mount }) => mount.create(at("d"), { type: "directory" }),
  "a truncating create": ({ mount }) => mount.createOrTruncate(at("b", DIRECTORY)),
  "a link": ({ mount }) => mount.link(FILE, at("d")),
  "a rename over a file": ({ mount }) => mount.rename(at("b", DIRECTORY), at("c")),
  "an overwrite": ({ mount }) => mount.write(FILE, 100, 100),
  "a write across objects": ({ mount }) => mount.write(FILE, OBJECT_SIZE - 10, 20),
  "a truncation": ({ mount }) => mount.setAttributes(FILE, { size: 10 }),
  "shrinking a large file": ({ mount }) => mount.setAttributes(FILE, { size: 10 }),
  "deallocating most of a large file": ({ mount }) =>
    mount.deallocate(FILE, 4, (MANY_EXTENTS - 1) * OBJECT_SIZE),
  "removing a large file": ({ mount }) => mount.remove(at("b", DIRECTORY)),
  "a release and a recovery": ({ server }) => server.restart(),
};

/**
 * Returns false if the operation has fewer steps. After a crash, the request of that step executes
 * at once. In a pause, it is delayed until a successor has changed the file and checkpointed.
 */
async function interrupt(name: string, fault: "crash" | "pause", step: number): Promise<boolean> {
  let count = 0;
  let dataCount = 0;
  await runScript(async (stage) => {
    const {
      world,
      mount,
      server: { node },
      hold,
    } = stage;
    mount.isOrdered = true;
    if (name.endsWith("large file")) await writeManyExtents(mount, FILE);
    const release = hold(({ isMutation, object }) => {
      if (!isMutation || (object.includes(".data.") && dataCount++ >= MAX_DATA_STEPS)) return false;
      if (count++ !== step) return false;
      world.simulation.scheduler.after(0, () =>
        fault === "crash" ? node.crash("silence") : node.stop(),
      );
      return fault === "pause";
    });
    const operation = OPERATIONS[name]?.(stage);
    await world.sleep(2 * SETTLE_MS);
    if (count <= step) return release();
    await world.runCommand((environment) => expectConsistent(mount, environment));
    await readTree(mount, ROOT_INO);
    await mount.write(FILE, 150, 100);
    await mount.setAttributes(FILE, { size: MANY_EXTENTS * OBJECT_SIZE });
    await world.sleep(SETTLE_MS);
    release();
    node.start();
    node.resume();
    await operation;
    await Promise.all(world.servers.map((server) => server.restart()));
  });
  return count > step;
}

describe.each(["crash", "pause"] as const)("a %s at every step of", (fault) => {
  test.each(Object.keys(OPERATIONS))("%s", async (name) => {
    let step = 0;
    while (await interrupt(name, fault, step)) step += 1;
    expect(step).toBeGreaterThan(2);
  });
});
