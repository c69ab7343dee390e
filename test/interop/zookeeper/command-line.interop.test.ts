/** Tests of Apache ZooKeeper's Java and C command-line clients. */
import { expect, test } from "vitest";
import { eachServer } from "./each-server.ts";
import { type InteractiveProcess, startProgram } from "./interactive-process.ts";

const ZK_CLI = "/usr/share/zookeeper/bin/zkCli.sh";
const C_CLI = "/usr/lib/zookeeper/bin/cli_mt";
const ZK_CLI_TOOL = { command: ZK_CLI, debianPackage: "zookeeper" };
const C_CLI_TOOL = { command: C_CLI, debianPackage: "zookeeper-bin" };

eachServer({ name: "zkCli.sh", size: 1, tools: [ZK_CLI_TOOL] }, (ensemble) => {
  const connect = async (): Promise<InteractiveProcess> => {
    const cli = startProgram(ZK_CLI, ["-server", ensemble().connectString, "-waitforconnection"]);
    await cli.expectOutput(/Welcome to ZooKeeper!/);
    return cli;
  };

  test("creates, reads, changes, lists and deletes", async () => {
    const cli = await connect();
    await cli.run("create /cli hello", /Created \/cli\n/);
    await cli.run("create -e -s /cli/e- x", /Created \/cli\/e-0000000000\n/);
    await cli.run("create -c /cli/container", /Created \/cli\/container\n/);
    await cli.run("create -t 1000000 /cli/ttl", /Created \/cli\/ttl\n/);
    await cli.run("set -s /cli world", /dataVersion = 1\n[\s\S]*numChildren = 3\n/);
    await cli.run("get -s /cli", /world\n[\s\S]*dataVersion = 1\n[\s\S]*numChildren = 3\n/);
    await cli.run("set -v 0 /cli late", /version No is not valid : \/cli/);
    await cli.run("ls -R /cli", /\/cli\n\/cli\/container\n\/cli\/e-0000000000\n\/cli\/ttl\n/);
    await cli.run("getAllChildrenNumber /cli", /^3\n/m);
    await cli.run("getEphemerals /cli", /\[\/cli\/e-0000000000\]\n/);
    await cli.run("stat /nope", /Node does not exist: \/nope/);
    await cli.run("delete /cli", /Node not empty: \/cli/);
    cli.send("deleteall /cli");
    await cli.run("stat /cli", /Node does not exist: \/cli/);
    await cli.run("sync /", /Sync is OK/);
  });

  test("authenticates and enforces ACLs", async () => {
    const cli = await connect();
    await cli.run("create /secret x", /Created \/secret\n/);
    cli.send("addauth digest ann:1");
    cli.send("setAcl /secret auth:ann:1:cdrwa");
    await cli.run("getAcl /secret", /'digest,'ann:\S+\n: cdrwa\n/);
    await cli.run("whoami", /digest: ann\n/);
    await cli.stop();
    const stranger = await connect();
    await stranger.run("get /secret", /Insufficient permission : \/secret/);
  });

  test("delivers watch events", async () => {
    const cli = await connect();
    await cli.run("create /watched x", /Created \/watched\n/);
    cli.send("addWatch -m PERSISTENT_RECURSIVE /watched");
    await cli.run("create /watched/child y", /type:NodeCreated path:\/watched\/child\n/);
    await cli.run("set /watched new", /type:NodeDataChanged path:\/watched\n/);
    await cli.run("delete /watched/child", /type:NodeDeleted path:\/watched\/child\n/);
    await cli.run("removewatches /watched", /WatchRemoved path:\/watched\n/);
  });

  test("quits with exit code 0", async () => {
    const cli = await connect();
    cli.send("quit");
    expect(await cli.waitForExit()).toBe(0);
  });
});

eachServer({ name: "the C client's cli", size: 1, tools: [C_CLI_TOOL] }, (ensemble) => {
  const connect = async (): Promise<InteractiveProcess> => {
    // Without stdbuf, output to a pipe is block-buffered.
    const cli = startProgram("stdbuf", ["-oL", "-eL", C_CLI, ensemble().connectString]);
    await cli.expectOutput(/Got a new session id: 0x[0-9a-f]+\n/);
    return cli;
  };

  test("creates, reads, changes, lists and deletes", async () => {
    const cli = await connect();
    await cli.run("create /c", /\[\/c\]: rc = 0\n\s+name = \/c\n/);
    await cli.run("create +es /c/e-", /name = \/c\/e-0000000000\n/);
    await cli.run("set /c data1", /\/c: rc = 0 Stat:[\s\S]*version=1\s[\s\S]*ephemeralOwner = 0\n/);
    await cli.run("get /c", /value_len = 5\ndata1\s[\s\S]*ephemeralOwner = 0\n/);
    await cli.run("ls /c", /\/c: rc = 0\n\s+e-0000000000\n/);
    await cli.run("delete /c", /\/c: rc = -111\n/);
    await cli.run("delete /c/e-0000000000", /\/c\/e-0000000000: rc = 0\n/);
    await cli.run("delete /c", /\/c: rc = 0\n/);
    await cli.run("exists /c", /Error -101 for \/c\n/);
    await cli.run("sync /", /\[\/\]: rc = 0\n/);
  });

  test("delivers watch events", async () => {
    const cli = await connect();
    await cli.run("create /cw", /name = \/cw\n/);
    cli.send("wexists /cw");
    await cli.run("set /cw x", /CHANGED_EVENT state = CONNECTED_STATE for path \/cw\n/);
  });
});
