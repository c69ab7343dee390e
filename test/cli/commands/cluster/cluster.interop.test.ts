/** Runs `kelp cluster` as a process against real coordinators. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { type RunResult, runKelp } from "../../../harness/run-kelp.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { eachServer } from "../../../interop/zookeeper/each-server.ts";

eachServer({ name: "kelp cluster", size: 1, tools: [] }, (ensemble) => {
  const directory = useTemporaryDirectory(beforeEach);

  function kelp(args: readonly string[], keyFile = join(directory, "key")): RunResult {
    const env = {
      KELP_COORDINATOR: ensemble().connectString,
      KELP_COORDINATOR_TLS: "off",
      KELP_KEY_FILE: keyFile,
    };
    return runKelp(args, { env });
  }

  test("init succeeds once, and the cluster is accessible only with its key", () => {
    const created = kelp(["cluster", "init", "--json"]);
    expect(created).toMatchObject({ status: 0, err: "" });
    const { id } = JSON.parse(created.out);
    expect(kelp(["cluster", "info"]).out).toContain(`cluster  ${id}\n`);
    const again = kelp(["cluster", "init"]);
    expect(again).toMatchObject({ status: 1, out: "" });
    expect(again.err).toContain("kelp cluster info");
    const other = join(directory, "other");
    writeFileSync(other, "0".repeat(64), { mode: 0o600 });
    const withWrongKey = kelp(["cluster", "info"], other);
    expect(withWrongKey).toMatchObject({ status: 1, out: "" });
    expect(withWrongKey.err).toMatch(/^kelp: wrong cluster key: .*check\s+--key-file/s);
    const listing = kelp(["znode", "ls", "/kelp", "--server", ensemble().connectString]);
    expect(listing.err).toContain("NOAUTH");
  });
});
