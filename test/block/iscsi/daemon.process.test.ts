/** Two `kelp nbd run --iscsi` processes with a credential of the nbd role. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import type { IscsiAccess } from "../../../block/volume/initiators.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { SecureCluster } from "../../cluster/auth/secure-cluster.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { fromHex, IscsiClient } from "./iscsi-client.ts";
import { HOST, NEW } from "./server-fixture.ts";

const POLL = { timeout: 30_000 };

test("servers list each other's portals, and hand over on SIGTERM without fencing", async () => {
  const cluster = await SecureCluster.start();
  onTestFinished(() => cluster.close());
  await cluster.startOsd("key");
  await cluster.createPool("volumes", 1);
  await cluster.issue("nbd1", "nbd");
  const kelp = async (line: string) => {
    const { exitCode, out, err } = await cluster.kelp("key", ...line.split(" "), "--json");
    expect(exitCode, err).toBe(0);
    return JSON.parse(out);
  };
  const startServer = (host: string, port = 0) => {
    const access = ["--coordinator", cluster.coordinator, "--key-file", cluster.pathOf("nbd1")];
    const args = ["nbd", "run", "--listen", "127.0.0.1:0", "--iscsi", `${host}:${port}`, ...access];
    const child = spawn(process.execPath, [KELP_SCRIPT, ...args], { stdio: "ignore" });
    const exited = once(child, "exit");
    const stop = async () => {
      child.kill();
      expect(await exited).toEqual([0, null]);
    };
    onTestFinished(stop);
    return stop;
  };
  const stopFirst = startServer("127.0.0.1");
  startServer("127.0.0.2");
  await kelp("volume create disk --size 4MiB");
  const grant = (): Promise<IscsiAccess> => kelp(`volume grant disk ${HOST}`);
  await expect.poll(async () => (await grant()).portals, POLL).toHaveLength(2);
  const access = await grant();
  const [first = "", second = ""] = access.portals.toSorted();

  // A server whose iSCSI port is in use still serves NBD, and advertises no portal.
  startServer("127.0.0.1", parseAddress(first).port);
  await expect.poll(() => kelp("endpoint ls nbd"), POLL).toHaveLength(3);
  expect((await grant()).portals).toHaveLength(2);

  const discovery = await IscsiClient.connect(first);
  await discovery.finishLogin({ InitiatorName: HOST, SessionType: "Discovery" });
  await expect.poll(async () => String(await discovery.sendTargets()), POLL).toContain(second);

  const active = await (await IscsiClient.connect(first)).open(access);
  const standby = await (await IscsiClient.connect(second)).open(access);
  expect([await active.write(0, NEW), await standby.write(0, NEW)]).toEqual(["good", "02/04/0b"]);

  // A limit reaches an open session, and lifting it releases the waiting write.
  await kelp("volume set disk --request-rate 500 --bandwidth 1");
  const { rateLimit } = await kelp("volume info disk");
  expect(rateLimit).toEqual({ requestsPerSecond: 500, bytesPerSecond: 1 });
  await active.execute({ cdb: fromHex("25 00 00000000 0000 00 00"), readLength: 8 }); // Rereads the record.
  const delayed = active.write(0, NEW);
  expect(await Promise.race([delayed, kelp("volume ls")])).toHaveLength(1);
  await kelp("volume set disk --request-rate 0 --bandwidth 0");
  expect(await delayed).toBe("good");

  await stopFirst();
  await expect.poll(async () => (await standby.read(0)).data, POLL).toEqual(NEW);
  const objects = await cluster.openObjects(await cluster.connect("key"));
  expect((await objects.ready()).blocklist.size).toBe(0);
});

test("a server whose NBD port is in use exits, so that it can be restarted", async () => {
  const cluster = await SecureCluster.start();
  onTestFinished(() => cluster.close());
  const access = ["--coordinator", cluster.coordinator, "--key-file", cluster.pathOf("key")];
  const args = ["nbd", "run", "--listen", cluster.controller.address, ...access];
  const child = spawn(process.execPath, [KELP_SCRIPT, ...args], { stdio: "ignore" });
  onTestFinished(() => void child.kill());
  await expect.poll(() => child.exitCode, POLL).toBe(1);
});
