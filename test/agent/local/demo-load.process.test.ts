import { expect, test } from "vitest";
import { readActivity } from "../../../admin/cluster/activity.ts";
import { runDemoAction } from "../../../admin/cluster/demo.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { withLocalContext } from "../../../bench/load/local-context.ts";
import { withLocalKelp } from "../../../bench/load/local-kelp.ts";

const POLL = { timeout: 90_000, interval: 500 };

test("a restart deletes the bucket of an interrupted demo load", { timeout: 300_000 }, () =>
  withLocalKelp(async (kelp) => {
    await kelp.up("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");
    await kelp.run("bucket", "create", "s3://kelp-demo");
    const before = await kelp.run("s3", "ls");
    await withLocalContext(kelp.directory, async (context) => {
      const start = () => runOperation(context, runDemoAction, { action: "start-load" });
      await start();
      await expect(start()).rejects.toMatchObject({ code: "REJECTED" });
      await expect
        .poll(async () => (await readActivity(context)).load?.requests, POLL)
        .toBeGreaterThan(5);
    });
    expect(await kelp.run("s3", "ls")).toContain(readLayout(kelp.directory)?.demoBucket);
    await kelp.run("down");
    await kelp.up();
    await expect.poll(() => readLayout(kelp.directory)?.demoBucket, POLL).toBeUndefined();
    expect(await kelp.run("s3", "ls")).toBe(before);
  }),
);
