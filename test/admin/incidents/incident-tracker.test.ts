import { expect, test } from "vitest";
import { IncidentTracker } from "../../../admin/incidents/incident-tracker.ts";

test("a bad disk does not count as repaired while an agent is silent", async () => {
  const status = { health: { checks: [] }, controller: { electedAgoMs: 3_600_000 } };
  const context = {
    jobs: { start() {} },
    controller: { query: async () => ({ type: "status", status }) },
    settings: () => ({ mixedVersionsDelay: 0 }),
  };
  const agents = new Map([["h0", true]]);
  const tracker = new IncidentTracker(context as never, {} as never, { agents } as never);
  expect((await tracker.read()).pendingCodes).toEqual([]);
  agents.set("h0", false);
  expect((await tracker.read()).pendingCodes).toContain("DISK_FAILING");
});
