/** Checks how the commands that run a daemon reject invalid options, before they connect. */
import { afterEach, expect, test, vi } from "vitest";
import { type Outcome, runInProcess } from "../kelp-command.ts";

const CLUSTER = "--coordinator 127.0.0.1:1 --key-file /nowhere/key";
const OSD = "osd run --dir /nowhere";

afterEach(() => void vi.unstubAllEnvs());

function kelp(commandLine: string): Promise<Outcome> {
  vi.stubEnv("KELP_COORDINATOR", undefined);
  vi.stubEnv("KELP_KEY_FILE", undefined);
  // Ignore a cluster that `npm start` created in the checkout.
  vi.stubEnv("KELP_DIR", "/nowhere");
  return runInProcess(commandLine.split(" "));
}

test.each([
  ["controller", /no coordinator specified[\s\S]*no cluster key/],
  [`controller ${CLUSTER} --name A/b`, /invalid controller name "A\/b"/],
  [`controller ${CLUSTER} --session-timeout 4`, /"4"/],
  [OSD, /no coordinator specified[\s\S]*no cluster key/],
  [`${OSD} ${CLUSTER} --background-share 2`, /--background-share/],
  [`${OSD} ${CLUSTER} --session-timeout 4`, /"4"/],
  [`gateway run ${CLUSTER} --lifecycle-day long`, /"long"/],
  [`gateway run ${CLUSTER} --public-url s3.test`, /invalid public URL "s3.test"/],
  [`gateway run ${CLUSTER} --workers some`, /--workers/],
  [`gateway run ${CLUSTER} --worker-of 0.0.1`, /another build/],
])("kelp %s is a usage error", async (command, problem) => {
  expect(await kelp(command)).toMatchObject({ exitCode: 2, err: expect.stringMatching(problem) });
});

test.each(["controller --name a", OSD, "gateway run"])("kelp %s needs a key", async (command) => {
  const err = expect.stringMatching(/ENOENT.*\/nowhere\/key.*CONFIG_INVALID/);
  expect(await kelp(`${command} ${CLUSTER}`)).toMatchObject({ exitCode: 1, err });
});

test("osd run validates settings from the environment", async () => {
  vi.stubEnv("KELP_SLOW_OPERATION", "soon");
  const err = expect.stringContaining("KELP_SLOW_OPERATION");
  expect(await kelp(`${OSD} ${CLUSTER}`)).toMatchObject({ exitCode: 2, err });
});
