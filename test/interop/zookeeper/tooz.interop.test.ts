/** Runs the coordination tests of OpenStack's tooz, as installed by Debian, against a monitor. */
import { expect, onTestFinished, test } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { interopTool } from "../../harness/interop.ts";

const TOOZ = {
  command: "/usr/lib/python3/dist-packages/tooz/tests/test_coordination.py",
  debianPackage: "python3-tooz",
};
const PYTEST = ["/usr/bin/python3", "-B", "-m", "pytest", "-p", "no:cacheprovider", "--color=no"];
const TIMEOUT_MS = 180_000;

interopTool(TOOZ)("tooz", () => {
  test("passes its own coordination tests", { timeout: 2 * TIMEOUT_MS }, async () => {
    const ensemble = await Ensemble.start({ size: 1 });
    onTestFinished(() => ensemble.close());
    const pytest = new Daemon([...PYTEST, "--pyargs", "tooz.tests.test_coordination"], {
      env: { TOOZ_TEST_URL: `zookeeper://${ensemble.connectString}?timeout=5` },
    });
    onTestFinished(() => pytest.kill());
    await pytest.until("pytest exits", () => !pytest.isRunning, { timeoutMs: TIMEOUT_MS });
    const { code, stdout } = await pytest.waitForExit();
    // The skipped tests need features that tooz's ZooKeeper driver does not have.
    expect(stdout).toMatch(/^=+ 68 passed, 8 skipped/m);
    expect(code).toBe(0);
  });
});
