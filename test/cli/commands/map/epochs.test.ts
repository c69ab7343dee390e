import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KelpCluster } from "../../kelp-cluster.ts";

let cluster: KelpCluster;
/** Of the epoch that set noout: what a new cluster does by itself may come before it. */
let noout: number;
beforeAll(async () => {
  cluster = await KelpCluster.start();
  for (const flag of ["nodown", "noout", "noin", "noup"]) {
    const told = await cluster.out("flag", "set", flag);
    if (flag === "noout") noout = Number(/^epoch (\d+): set noout\n$/.exec(told)?.[1]);
  }
}, 30_000);
afterAll(() => cluster.stop());

describe("kelp epochs", () => {
  test("lists the last, or those from one on", async () => {
    const [, first, second] =
      /^EPOCH {2}WHEN \(UTC\) +WHO +WHAT\n +(\d+) {2}\d{4}-.* set noin\n +(\d+) {2}.* set noup\n$/.exec(
        await cluster.out("epochs", "-n", "2"),
      ) ?? [];
    expect([first, second]).toEqual([`${noout + 1}`, `${noout + 2}`]);
    const from = await cluster.json("epochs", "--from", `${noout - 1}`, "-n", "2");
    expect(from.map(({ epoch }: { epoch: number }) => epoch)).toEqual([noout - 1, noout]);
    expect(from[1].causes[0].what).toBe("set noout");
    const [oldest] = await cluster.json("epochs", "--from", "0", "-n", "1");
    expect(oldest.epoch).toBe(1);
  });

  test("shows one in full", async () => {
    const out = await cluster.out("epochs", "show", `${noout}`);
    expect(out).toContain("what     set noout (");
    expect(out).toContain("inverse  kept, of 1 row\n\n+ flag noout\n    set true\n");
    expect(await cluster.json("epochs", "show", `${noout}`)).toMatchObject({
      epoch: noout,
      rows: [{ what: "flag noout", isIntent: true, before: null, after: { set: true } }],
    });
    const { err, exitCode } = await cluster.run("epochs", "show", "99");
    expect(exitCode).toBe(3);
    expect(err).toContain(`there is no epoch 99 to show: the newest is ${noout + 2}`);
  });
});
