/** The same `reconfig` commands from zkCli.sh, against Apache ZooKeeper and Kelp. */
import { expect, onTestFinished, test } from "vitest";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE, KELP, SUPER_CREDENTIALS } from "../../harness/cluster/server-kind.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { interopTool } from "../../harness/interop.ts";
import { startProgram } from "./interactive-process.ts";

const ZK_CLI = "/usr/share/zookeeper/bin/zkCli.sh";
const SETTINGS = {
  reconfigEnabled: true,
  standaloneEnabled: false,
  "DigestAuthenticationProvider.superDigest": digestId(SUPER_CREDENTIALS),
};

interopTool({ command: ZK_CLI, debianPackage: "zookeeper" })("reconfig from zkCli.sh", () => {
  test.each([APACHE, KELP])("demotes and removes a member of $name", async (kind) => {
    const ensemble = await Ensemble.start({ kind, size: 3, settings: SETTINGS });
    onTestFinished(() => ensemble.close());
    const { leader, followers } = await ensemble.roles();
    const [kept, demoted] = followers;
    const cli = startProgram(ZK_CLI, ["-server", leader.address, "-waitforconnection"]);
    await cli.expectOutput(/Welcome to ZooKeeper!/);
    await cli.run(`reconfig -remove ${demoted.id}`, /Insufficient permission/);
    cli.send(`addauth digest ${SUPER_CREDENTIALS}`);
    await cli.run(`reconfig -v 7 -remove ${demoted.id}`, /version No is not valid/);
    await cli.run("reconfig -add server.9=127.0.0.1:1:2", /Arguments are not valid/);
    await cli.run(
      `reconfig -remove ${demoted.id},${kept.id} -add server.9=127.0.0.1:1:2;3`,
      /No quorum of new config/,
    );
    await cli.run(
      `reconfig -add ${demoted.serverLine}:observer;${demoted.address}`,
      /Committed new configuration:[\s\S]*:observer;127\.0\.0\.1:\d+\n[\s\S]*version=[0-9a-f]{9,}/,
    );
    await waitFor("it is an observer", async () => (await demoted.untilServing()) === "observer");
    const members = [leader, kept].map(({ serverLine, address }) => `${serverLine};${address}`);
    await cli.run(`reconfig -members ${members.join()}`, /Committed new configuration:/);
    const config = Buffer.from(await ensemble.client([leader]).getConfig()).toString();
    expect(config.match(/^server\./gm)).toHaveLength(2);
  });
});
