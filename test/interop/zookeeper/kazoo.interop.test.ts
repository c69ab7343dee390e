/** Tests of the Python client kazoo and its recipes against a three-server ensemble. */
import { fileURLToPath } from "node:url";
import { test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { eachServer } from "./each-server.ts";
import { expectDone, type InteractiveProcess, startProgram } from "./interactive-process.ts";

const SCRIPT = fileURLToPath(new URL("kazoo-scenarios.py", import.meta.url));
/** Debian's Python packages are installed for this interpreter, which may not be first in PATH. */
const PYTHON = "/usr/bin/python3";
const KAZOO = {
  command: "/usr/lib/python3/dist-packages/kazoo/client.py",
  debianPackage: "python3-kazoo",
};

eachServer({ name: "kazoo", size: 3, tools: [KAZOO] }, (ensemble) => {
  const start = (scenario: string): InteractiveProcess =>
    startProgram(PYTHON, [SCRIPT, scenario, ensemble().connectString]);

  test.each(["locks", "election", "party", "watchers", "transactions"])("%s", async (scenario) => {
    await expectDone(start(scenario));
  });

  test("a session survives the loss of its server", async () => {
    const program = start("reconnect");
    const output = await program.expectOutput(/^connected to \d+$/m);
    const port = Number(/connected to (\d+)$/.exec(output)?.[1]);
    const victim = ensemble().members.find((member) => member.port === port);
    await assertDefined(victim, `the server on port ${port}`).kill();
    program.send("killed");
    await expectDone(program);
  });
});
