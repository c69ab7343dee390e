import { once } from "node:events";
import { connect, createServer } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { SILENT_LOG as log } from "../../../cluster/base/log.ts";
import { type FloatingIp, FloatingPort } from "../../../cluster/net/floating-ip.ts";
import { freePorts } from "../../harness/free-ports.ts";

const IPS = ["127.0.0.50", "127.0.0.51", "127.0.0.52"] as const;
const WAIT = { timeout: 10_000 };

async function listen(skipsExtras: boolean) {
  const [port = 0] = await freePorts(1);
  const floatingIp = { current: IPS[0], extras: [{ current: IPS[1] }] as FloatingIp[] };
  const server = createServer((socket) => socket.end("open"));
  const floating = new FloatingPort(server, port, floatingIp, { log, skipsExtras });
  onTestFinished(floating.close);
  const probe = () => Promise.all(IPS.map((ip) => text(connect(port, ip)).catch(() => "closed")));
  return { port, floatingIp, floating, probe };
}

test("follows the list of addresses, and reports one whose port is taken", async () => {
  const { port, floatingIp, floating, probe } = await listen(false);
  await expect.poll(probe, WAIT).toEqual(["open", "open", "closed"]);
  const rival = createServer().listen(port, IPS[2]);
  await once(rival, "listening");
  floatingIp.extras = [{ current: IPS[2] }];
  await expect.poll(() => floating.problem, WAIT).toContain("EADDRINUSE");
  rival.close();
  await expect.poll(probe, WAIT).toEqual(["open", "closed", "open"]);
  await floating.close();
  expect(await probe()).toEqual(["closed", "closed", "closed"]);
});

test("can serve only the first address", async () => {
  await expect.poll((await listen(true)).probe, WAIT).toEqual(["open", "closed", "closed"]);
});
