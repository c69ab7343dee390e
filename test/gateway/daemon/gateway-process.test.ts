import { afterAll, beforeAll, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openTree } from "../../../cluster/coordination/identity.ts";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { RegistrationWatch } from "../../../cluster/coordination/registration.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { POOLS } from "../../../gateway/store/pools.ts";
import { Daemon } from "../../monitor/cluster/daemon.ts";
import { OsdCluster } from "../../osd/process/osd-cluster.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";
import { httpRequest, signV4 } from "../s3/auth/signer.ts";

let cluster: OsdCluster;
beforeAll(async () => {
  cluster = await OsdCluster.start({ osds: 1 });
  for (const name of Object.values(POOLS)) await cluster.createPool({ name, size: 1 });
}, 60_000);
afterAll(() => cluster.close());

function kelp(...words: string[]): Daemon {
  const place = ["--coordinator", cluster.coordinator, "--key-file", cluster.keyFile];
  return new Daemon(KELP_SCRIPT, [...words, ...place]);
}

function start(...words: string[]): Daemon {
  return kelp("gateway", "run", "--listen", "127.0.0.1:0", ...words);
}

function addressIn(line: string): string {
  return present(/http:[^\s,]+/.exec(line)?.[0], "an address");
}

async function statusOf(line: string): Promise<number> {
  return (await fetch(`${addressIn(line)}/bucket`, { headers: { connection: "close" } })).status;
}

/** Where registered gateways say that they are, once there are so many. */
async function registered(count: number): Promise<readonly string[]> {
  const client = openTree({
    coordinator: cluster.coordinator,
    key: await readClusterKey(cluster.keyFile),
    clock: realClock,
    network: tcpNetwork,
    sessionTimeoutMs: 4_000,
  });
  try {
    return await new Promise<readonly string[]>((resolve, reject) => {
      const watch = new RegistrationWatch({
        client,
        kind: "gateway",
        log: SILENT_LOG,
        onChange() {
          const addresses = Array.from(watch.daemons.values(), ({ address }) => address);
          if (addresses.length === count) watch.stop().then(() => resolve(addresses), reject);
        },
        onFailure: reject,
      });
    });
  } finally {
    await client.close();
  }
}

test("gateways register, serve side by side, and end when they are told to", async () => {
  const gateways = [start(), start()];
  const lines = await Promise.all(gateways.map((gateway) => gateway.line(/serves at/)));
  for (const line of lines) expect(await statusOf(line)).toBe(404);
  const addresses = lines.map((line) => new URL(addressIn(line)).host);
  expect((await registered(2)).toSorted()).toEqual(addresses.toSorted());
  for (const gateway of gateways) await gateway.end("SIGTERM");
  expect(gateways.map(({ exitCode }) => exitCode)).toEqual([0, 0]);
});

test("what was signed for its public URL comes through a proxy that changes host and path", async () => {
  await kelp("user", "create", "alice", "--access-key", "alice", "--secret-key", "secret-key").line(
    /alice/,
  );
  const gateway = start("--public-url", "https://other.example", "https://s3.example/files");
  const address = addressIn(await gateway.line(/serves at/));
  const statusFor = async (url: string) => {
    const signing = { accessKey: "alice", secretKey: "secret-key", nowMs: Date.now() };
    const { host: _, ...headers } = signV4(httpRequest("GET", url), signing).headers;
    return (await fetch(address, { headers: { ...headers, connection: "close" } })).status;
  };
  expect(await statusFor("https://s3.example/files/")).toBe(200);
  expect(await statusFor("https://s3.example/")).toBe(403);
  await gateway.end("SIGTERM");
});

test("with ports for whoever runs it, it shows that it is ready, and lets nobody in without a key", async () => {
  const gateway = start("--admin", "127.0.0.1:0", "--http", "127.0.0.1:0");
  const line = await gateway.line(/serves at/);
  const [, admin, http] = line.match(/http:[^\s,]+/g) ?? [];
  const answers = [`${admin}/v1/health`, `${http}/readyz`, `${http}/metrics`].map(async (url) => {
    const answer = await fetch(url, { headers: { connection: "close" } });
    return [answer.status, await answer.text()];
  });
  expect(await Promise.all(answers)).toEqual([
    [403, expect.stringContaining("AccessDenied")],
    [200, "ok\n"],
    [200, expect.stringContaining("kelp_s3_request_seconds")],
  ]);
  await gateway.end("SIGTERM");
  expect(gateway.exitCode).toBe(0);
});
