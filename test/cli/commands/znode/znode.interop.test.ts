/** Runs `kelp znode` as a process against Apache ZooKeeper. */

import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Ensemble } from "../../../harness/cluster/ensemble.ts";
import {
  APACHE,
  APACHE_TOOL,
  SHORT_SESSION_SETTINGS,
} from "../../../harness/cluster/server-kind.ts";
import { interopTool } from "../../../harness/interop.ts";
import { type RunResult, runKelp } from "../../../harness/run-kelp.ts";

interopTool(APACHE_TOOL)("with Apache ZooKeeper", () => {
  let server: Ensemble;
  beforeAll(async () => {
    server = await Ensemble.start({ kind: APACHE, size: 1, settings: SHORT_SESSION_SETTINGS });
  });
  afterAll(() => server?.close(), 30_000);

  function znode([name = "", ...rest]: readonly string[], input?: Uint8Array): RunResult {
    return runKelp(["znode", name, "--server", server.connectString, ...rest], { input });
  }

  test("binary data round-trips through pipes", () => {
    const data = randomBytes(100_000);
    expect(znode(["create", "/a/b", "-", "--parents"], data)).toMatchObject({ status: 0, err: "" });
    expect(znode(["get", "/a/b"]).bytes.equals(data)).toBe(true);
    const tree = znode(["ls", "-r", "/a"]);
    expect(tree.out).toBe("/a\n└─ b\n\n2 nodes\n");
    expect(znode(["delete", "/a"])).toMatchObject({
      status: 1,
      err: expect.stringContaining("delete /a: NOTEMPTY"),
    });
    expect(znode(["rm", "-r", "/a", "--yes"]).out).toBe("deleted 2 nodes\n");
  });

  test("ACLs deny unauthenticated clients", () => {
    const auth = ["--auth", "digest:ann:secret"];
    expect(znode(["create", "/mine", "x", "--acl", "auth::cdrwa", ...auth]).status).toBe(0);
    expect(znode(["get", "/mine"]).err).toContain("NOAUTH");
    expect(znode(["get", "/mine", ...auth]).out).toBe("x");
    expect(znode(["get", "--acl", "/mine", ...auth]).out).toMatch(/^digest:ann:.{28}:cdrwa\n$/);
  });
});
