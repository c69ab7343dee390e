/**
 * Tests of two ZooKeeper clients from npm. They are not project dependencies (one compiles C);
 * .ci/run installs them in the directory named by KELP_ZOOKEEPER_CLIENTS.
 */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { eachServer } from "./each-server.ts";
import { InteractiveProcess } from "./interactive-process.ts";

const SCRIPT = fileURLToPath(new URL("npm-scenarios.mjs", import.meta.url));
const { KELP_ZOOKEEPER_CLIENTS: folder = "/KELP_ZOOKEEPER_CLIENTS-is-not-set" } = process.env;

let program: InteractiveProcess | undefined;
afterEach(() => program?.stop());

for (const name of ["node-zookeeper-client", "zookeeper"]) {
  const tool = { command: join(folder, "node_modules", name, "package.json"), npmPackage: name };
  eachServer({ name: `${name} from npm`, size: 1, tools: [tool] }, (ensemble) => {
    test("creates, reads, watches, changes and deletes", async () => {
      program = new InteractiveProcess({
        file: process.execPath,
        args: [SCRIPT, folder, name, ensemble().connectString],
      });
      await program.expectOutput(/^done$/m);
      expect(await program.waitForExit()).toBe(0);
    });
  });
}
