/**
 * Tests of two ZooKeeper clients from npm. They are not project dependencies (one compiles C);
 * .ci/run installs them in the directory named by KELP_ZOOKEEPER_CLIENTS.
 */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { test } from "vitest";
import { eachServer } from "./each-server.ts";
import { expectDone, startProgram } from "./interactive-process.ts";

const SCRIPT = fileURLToPath(new URL("npm-scenarios.mjs", import.meta.url));
const { KELP_ZOOKEEPER_CLIENTS: folder = "/KELP_ZOOKEEPER_CLIENTS-is-not-set" } = process.env;

for (const name of ["node-zookeeper-client", "zookeeper"]) {
  const tool = { command: join(folder, "node_modules", name, "package.json"), npmPackage: name };
  eachServer({ name: `${name} from npm`, size: 1, tools: [tool] }, (ensemble) => {
    test("creates, reads, watches, changes and deletes", async () => {
      const args = [SCRIPT, folder, name, ensemble().connectString];
      await expectDone(startProgram(process.execPath, args));
    });
  });
}
