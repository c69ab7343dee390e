/** Tests of the Python client kazoo and its recipes against a three-server ensemble. */
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { eachServer } from "./each-server.ts";
import { InteractiveProcess } from "./interactive-process.ts";

const SCRIPT = fileURLToPath(new URL("kazoo-scenarios.py", import.meta.url));
/** Debian's Python packages are installed for this interpreter, which may not be first in PATH. */
const PYTHON = "/usr/bin/python3";
const KAZOO = {
  command: "/usr/lib/python3/dist-packages/kazoo/client.py",
  debianPackage: "python3-kazoo",
};

let program: InteractiveProcess | undefined;
afterEach(() => program?.stop());

eachServer({ name: "kazoo", size: 3, tools: [KAZOO] }, (ensemble) => {
  const start = (scenario: string): InteractiveProcess => {
    program = new InteractiveProcess({
      file: PYTHON,
      args: [SCRIPT, scenario, ensemble().connectString],
    });
    return program;
  };

  test.each(["locks", "election", "party", "watchers", "transactions"])("%s", async (scenario) => {
    const running = start(scenario);
    await running.expectOutput(/^done$/m);
    expect(await running.waitForExit()).toBe(0);
  });

  test("a session survives the loss of its server", async () => {
    const running = start("reconnect");
    const output = await running.expectOutput(/^connected to \d+$/m);
    const port = Number(/connected to (\d+)$/.exec(output)?.[1]);
    const victim = ensemble().members.find((member) => member.port === port);
    await assertDefined(victim, `the server on port ${port}`).kill();
    running.send("killed");
    await running.expectOutput(/^done$/m);
    expect(await running.waitForExit()).toBe(0);
  });
});
