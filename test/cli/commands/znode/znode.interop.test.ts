/** The command as a process, with a real server of Apache ZooKeeper. */
import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { APACHE_ZOOKEEPER, ApacheZooKeeper } from "../../../support/apache-zookeeper.ts";
import { interopTool } from "../../../support/interop.ts";
import { type Ended, runKelp } from "../../../support/run-kelp.ts";

interopTool(APACHE_ZOOKEEPER)("with Apache ZooKeeper", () => {
  let server: ApacheZooKeeper;
  beforeAll(async () => {
    server = await ApacheZooKeeper.start(1);
  }, 90_000);
  afterAll(() => server?.stop(), 30_000);

  function znode([name = "", ...rest]: readonly string[], input?: Uint8Array): Ended {
    return runKelp(["znode", name, "--server", server.connectString, ...rest], { input });
  }

  test("data go through pipes as they are", () => {
    const data = randomBytes(100_000);
    expect(znode(["create", "/a/b", "-", "--parents"], data)).toMatchObject({ status: 0, err: "" });
    expect(znode(["get", "/a/b"]).bytes.equals(data)).toBe(true);
    const tree = znode(["tree", "/a"]);
    expect(tree.out).toBe("/a\n└─ b\n\n2 nodes\n");
    expect(znode(["delete", "/a"])).toMatchObject({
      status: 1,
      err: "kelp: delete /a: NOTEMPTY: the node has children; delete them first\n",
    });
    expect(znode(["deleteall", "/a"]).out).toBe("deleted 2 nodes\n");
  });

  test("ACLs bind those who have not authenticated", () => {
    const auth = ["--auth", "digest:ann:secret"];
    expect(znode(["create", "/mine", "x", "--acl", "auth::cdrwa", ...auth]).status).toBe(0);
    expect(znode(["get", "/mine"]).err).toContain("NOAUTH");
    expect(znode(["get", "/mine", ...auth]).out).toBe("x");
    expect(znode(["acl", "/mine", ...auth]).out).toMatch(/^digest:ann:.{28}:cdrwa\n$/);
  });
});
