import { afterEach, describe, expect, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { readHistory } from "../../../cluster/coordination/map-reader.ts";
import { KelpCluster } from "../kelp-cluster.ts";

let cluster: KelpCluster;
afterEach(() => cluster.stop());

describe("a controller command", () => {
  test("prints its epoch and records its author and request ID", async () => {
    cluster = await KelpCluster.start();
    // The first command may share an epoch with the cluster's initial changes.
    await cluster.out("cluster", "flag", "set", "noin");
    const output = await cluster.out("cluster", "flag", "set", "noout");
    expect(output).toMatch(/^epoch \d+: set noout\n$/);
    const published = epoch(Number.parseInt(output.slice("epoch ".length), 10));
    expect(await cluster.json("cluster", "flag", "set", "noout")).toEqual({
      epoch: published,
      text: "noout is already set",
    });
    const range = { from: published, to: published };
    for await (const { causes, requests } of readHistory(cluster.client, range)) {
      expect(causes).toEqual([{ author: expect.stringMatching(/^.+@.+$/), what: "set noout" }]);
      expect(requests).toEqual([expect.stringMatching(/^cli-[0-9a-f]{24}$/)]);
    }
  });

  test("exits with 3, the reason and a suggestion if it is rejected", async () => {
    cluster = await KelpCluster.start();
    const rejected = await cluster.run("osd", "out", "7");
    expect(rejected).toMatchObject({ out: "", exitCode: EXIT_CODE.rejected });
    expect(rejected.err).toMatch(/^kelp: osd\.7 does not exist/);
    await cluster.out("crush", "add-bucket", "row1", "row");
    const misspelled = await cluster.run("crush", "add-bucket", "r1", "rack", "row11");
    expect(misspelled.err).toContain("\n  Did you mean row1?\n");
  });

  test("exits with 75 and advice if no controller responds", async () => {
    cluster = await KelpCluster.start({ withController: false });
    const command = await cluster.run("osd", "out", "7", "--timeout", "300ms");
    expect(command).toMatchObject({ out: "", exitCode: EXIT_CODE.noResponse });
    expect(command.err).toContain("no controller is registered");
    expect(command.err).toContain("kelp map history");
    const query = await cluster.run("df", "--osds", "--timeout", "300ms");
    expect(query.exitCode).toBe(EXIT_CODE.noResponse);
    expect(query.err).not.toContain("repeat");
  });

  test("reports an unexpected response type", async () => {
    cluster = await KelpCluster.start();
    const result = withContext({}, (session) => session.request({ type: "queryHealth" }, "status"));
    await expect(result).rejects.toThrow(
      /unexpected response health to queryHealth; .* different Kelp version/,
    );
  });
});
