/** Session behaviour that the random scripts of the differential test do not reach. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { XIDS } from "../../../cluster/zookeeper/protocol/records.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { eachServer } from "./each-server.ts";
import { expectDone, startProgram } from "./interactive-process.ts";
import { connectRaw, HARNESS_PING } from "./raw-session.ts";

const SCRIPT = fileURLToPath(new URL("session-takeover.mjs", import.meta.url));
const { KELP_ZOOKEEPER_CLIENTS: folder = "/KELP_ZOOKEEPER_CLIENTS-is-not-set" } = process.env;
const C_CLIENT = {
  command: join(folder, "node_modules", "zookeeper", "package.json"),
  npmPackage: "zookeeper",
};
/** Half of the session's timeout, so that an expiry cannot pass for a close. */
const CLOSE_TIMEOUT_MS = 20_000;

eachServer({ name: "a ping", size: 1, tools: [] }, (ensemble) => {
  test("is answered with xid -2, whatever its own xid", async () => {
    const session = await connectRaw({ port: ensemble().member(1).port });
    const xids = [0, 7, XIDS.notification, XIDS.auth];
    session.send(xids.map((xid) => ({ ...HARNESS_PING, xid })));
    await session.waitForResponses();
    expect(session.takeArrivals()).toMatchObject(xids.map(() => ({ xid: XIDS.ping, err: 0 })));
    await session.drop();
  });
});

eachServer({ name: "a second C client", size: 1, tools: [C_CLIENT] }, (ensemble) => {
  test("takes over a live session by id and password, and closes it", async () => {
    const start = (...credentials: string[]) =>
      startProgram(process.execPath, [SCRIPT, folder, ensemble().connectString, ...credentials]);
    const owner = start();
    const output = await owner.expectOutput(/^session \w+ \w+\n/m);
    // A running owner would take its session back at once, and on either server it can win that
    // race. test/monitor/zookeeper/applied.test.ts tests a reconnect that overtakes the close.
    owner.signal("SIGSTOP");
    await expectDone(start(...output.trim().split(" ").slice(-2)));
    const observer = ensemble().client();
    const isDeleted = async () => (await observer.exists("/owned")) === undefined;
    await waitFor("the ephemeral znode is deleted", isDeleted, { timeoutMs: CLOSE_TIMEOUT_MS });
    owner.signal("SIGCONT");
    await expectDone(owner);
  });
});
