import { expect, test } from "vitest";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { PgCluster } from "./pg-cluster.ts";

test("removing one fork does not delete a lost object", async () => {
  const cluster = await PgCluster.start({ osds: 3 });
  const run = (...steps: ObjectStep[]) => cluster.waitFor(cluster.operate("a", steps));
  await cluster.put("a", "one,".repeat(10_000));
  await run({ type: "createFork", id: 1, source: 0 });
  await cluster.advance(16_000);
  for (const osd of cluster.acting) await cluster.corruptExtents(osd);
  expect(await cluster.get("a")).toBe("UNFOUND");
  for (const first of [[], [{ type: "useFork", id: 1 }]] as const)
    expect(await run(...first, { type: "remove" })).toMatchObject({ code: "UNFOUND" });
  await run({ type: "removeForks" });
  expect(await cluster.get("a")).toBe("NOT_FOUND");
});
