/** The keeper and the real keepalived, in network namespaces. The test plays the agents. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { describe, expect, test, vi } from "vitest";
import { LEASE_MS, OK, SOCKET_FILE } from "../../../agent/address/keeper-client.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, type NetHost, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const { KELP_LONG } = process.env;
/** Shorter than the lease, whose end would also remove the address. */
const WAIT = { timeout: 12_000, interval: 100 };
const onCleanup = useCleanup();

async function startKeepers(count: number, { version = 4, env = [] as string[] } = {}) {
  const net = new NetHosts(count);
  onCleanup(() => {
    for (const { namespace } of net.hosts)
      spawnSync("sh", ["-c", `kill -9 $(ip netns pids ${namespace})`]);
    net.remove();
  });
  const ipOf = (number: number) =>
    version === 4 ? net.host(1).address.replace(/1$/, `${number}`) : `fd00::${number}`;
  const [ip, prefix] = [ipOf(50), version === 4 ? 24 : 64];
  const candidates = net.hosts.map((_, index) => ipOf(index + 1));
  const start = async (host: NetHost, index: number) => {
    const { namespace } = host;
    const [directory, source] = [temporaryDirectory(), ipOf(index + 1)];
    const runIp = (line: string) => `${execFileSync("ip", ["-n", namespace, ...line.split(" ")])}`;
    const runNode = (...args: string[]) =>
      spawn("ip", ["netns", "exec", namespace, "env", ...env, process.execPath, ...args]);
    if (version === 6) runIp(`address add ${source}/64 dev eth0 nodad`);
    const keeper = runNode("dist/cli/main.js", "agent", "--address-keeper", directory);
    const path = join(directory, SOCKET_FILE);
    await expect.poll(() => existsSync(path), WAIT).toBe(true);
    const sendText = (request: string) => text(connect(path).end(request));
    const settings = { address: `${ip}/${prefix}`, source, candidates, leaseMs: LEASE_MS };
    return {
      keeper,
      disconnect: () => host.disconnect(),
      runIp,
      runNode,
      sendText,
      send: (type: string, changes = {}) =>
        sendText(JSON.stringify({ type, ...settings, ...changes })),
      holds: () => runIp("address").includes(` ${ip}/`),
      listHeld: (addresses: string[]) =>
        addresses.filter((each) => runIp("address").includes(each)),
      keepalivedPid: () => Number(readFileSync(join(directory, "pid"), "utf8")),
    };
  };
  const hosts = await Promise.all(net.hosts.map(start));
  type Host = (typeof hosts)[number];
  const addresses = [50, 51, 52].map((number) => `${ipOf(number)}/${prefix}`);
  return { ip, addresses, candidates, hosts: hosts as [Host, Host] };
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: 60_000 }, () => {
  interopTool({ command: "keepalived", debianPackage: "keepalived" })("keeper", () => {
    test.each(KELP_LONG ? [4, 6] : [4])(
      "a release moves an IPv%i address and resets a waiting client",
      async (version) => {
        const { ip, candidates, hosts } = await startKeepers(2, { version });
        const [first, second] = hosts;
        expect(await second.send("renew", { candidates: candidates.slice(1) })).toBe(OK);
        await expect.poll(second.holds, WAIT).toBe(true);
        expect(await second.send("renew")).toBe(OK);
        expect(await first.send("check")).toContain("already in use");
        expect(await first.send("renew")).toBe(OK);
        await once(
          second.runNode("-e", `net.createServer().listen(9000, "${ip}", console.log)`).stdout,
          "data",
        );
        // The test process has no IPv6 address on the bridge.
        const client = version === 4 ? connect(9_000, ip) : undefined;
        const reset = client && once(client, "error");
        if (client) await once(client, "connect");
        expect([first.holds(), second.holds()]).toEqual([false, true]);
        expect(await second.send("release")).toBe(OK);
        expect(second.holds()).toBe(false);
        await expect.poll(first.holds, WAIT).toBe(true);
        if (reset) expect(await reset).toMatchObject([{ code: "ECONNRESET" }]);
      },
    );

    test.each(KELP_LONG ? [4, 6] : [4])(
      "adds, claims and removes IPv%i addresses without moving the first",
      async (version) => {
        const { addresses, hosts } = await startKeepers(2, { version });
        const [taker, holder] = hosts;
        const [first, second, third] = addresses;
        const all = { address: addresses.join() };
        const listHeld = () => hosts.map((host) => host.listHeld(addresses));
        await holder.send("renew");
        await expect.poll(holder.holds, WAIT).toBe(true);
        const pid = holder.keepalivedPid();

        holder.runIp(`address add ${third} dev eth0`);
        expect(await holder.send("renew", all)).toContain("already in use");
        holder.runIp(`address delete ${third} dev eth0`);
        expect(await holder.send("renew", all)).toBe(OK);
        await expect.poll(listHeld, WAIT).toEqual([[], addresses]);

        await holder.send("renew", all);
        await taker.send("renew", { claim: third, ...all });
        await expect.poll(listHeld, WAIT).toEqual([[third], [first, second]]);

        for (const host of hosts) await host.send("renew", { address: `${first},${third}` });
        await expect.poll(listHeld, WAIT).toEqual([[third], [first]]);
        expect(holder.keepalivedPid()).toBe(pid);

        // The cleanup must continue past the addresses that this host does not have.
        process.kill(-taker.keepalivedPid(), "SIGKILL");
        await expect.poll(listHeld, WAIT).toEqual([[], [first, third]]);
      },
    );

    test("the next holder resets a client that waits for a dead host, and keeps listening", async () => {
      const { ip, hosts } = await startKeepers(2);
      const record = join(temporaryDirectory(), "clients");
      const script = `const [ip, path] = process.argv.slice(1);
        const clients = {
          read: () => fs.promises.readFile(path).then(JSON.parse, () => []),
          write: (list) => fs.promises.writeFile(path, JSON.stringify(list)),
        };
        const server = net.createServer((socket) => socket.on("error", () => {}).write("hello"));
        server.listen(9000, os.networkInterfaces().eth0[0].address, async () => {
          const { listenOnFloatingIp } = await import("./build/cluster/net/floating-ip.js");
          listenOnFloatingIp(server, { current: ip, clients }, { log: console });
          setImmediate(console.log);
        });`;
      const renew = () => Promise.all(hosts.map((host) => host.send("renew")));
      await renew();
      await Promise.all(
        hosts.map((host) => once(host.runNode("-e", script, ip, record).stdout, "data")),
      );
      await expect.poll(() => hosts.filter((host) => host.holds()), WAIT).toHaveLength(1);
      const client = connect(9_000, ip);
      await once(client, "data");
      await expect.poll(() => readFileSync(record, "utf8"), WAIT).toContain(`${client.localPort}`);
      await renew();
      hosts.find((host) => host.holds())?.disconnect();
      expect(await once(client, "error")).toMatchObject([{ code: "ECONNRESET" }]);
      await vi.waitFor(
        async () => expect(await text(connect(9_000, ip).end())).toBe("hello"),
        WAIT,
      );
    });

    test("removes the sockets that an earlier keeper left on the address", async () => {
      const {
        ip,
        hosts: [host],
      } = await startKeepers(1);
      host.runIp(`address add ${ip}/24 dev eth0`);
      const server = host.runNode(
        "-e",
        `net.createServer((socket) => socket.on("error", ({ code }) => console.log(code)).write("hello"))
          .listen(9000, console.error)`,
      );
      await once(server.stderr, "data");
      const client = connect(9_000, ip).on("error", () => {});
      onCleanup(() => void client.destroy());
      await once(client, "data");
      host.runIp(`address delete ${ip}/24 dev eth0`);
      expect(await host.send("renew")).toBe(OK);
      expect(`${await once(server.stdout, "data")}`).toContain("ECONNABORTED");
      // The end of the lease would also have removed them.
      await expect.poll(host.holds, WAIT).toBe(true);
    });

    test("a release keeps an address that the host received after the floating one", async () => {
      const { candidates, hosts } = await startKeepers(1);
      const [host] = hosts;
      const own = `${candidates[0]}/24`;
      expect(await host.send("renew")).toBe(OK);
      await expect.poll(host.holds, WAIT).toBe(true);
      host.runIp(`address delete ${own} dev eth0`);
      await expect.poll(host.holds, WAIT).toBe(true);
      host.runIp(`address add ${own} dev eth0`);

      expect(await host.send("release")).toBe(OK);
      expect(host.holds()).toBe(false);
      expect(host.listHeld([own])).toEqual([own]);
    });

    const faults = ["a hung agent", "a killed keepalived", "a killed keeper", "a hung keepalived"];
    test.each(faults.slice(0, KELP_LONG ? undefined : 2))(
      "N13: %s does not leave the address behind",
      async (fault) => {
        const [host] = (await startKeepers(1)).hosts;
        expect(await host.send("renew")).toBe(OK);
        await expect.poll(host.holds, WAIT).toBe(true);
        if (fault.endsWith("keepalived")) process.kill(-host.keepalivedPid(), "SIGSTOP");
        if (fault === "a killed keepalived") process.kill(-host.keepalivedPid(), "SIGKILL");
        else if (fault === "a killed keeper") host.keeper.kill("SIGKILL");
        else await host.send("renew", { leaseMs: 100 });
        await expect.poll(host.holds, WAIT).toBe(false);
      },
    );

    test("survives malformed requests, and reports that keepalived is missing", async () => {
      const [host] = (await startKeepers(1, { env: ["PATH=/nonexistent"] })).hosts;
      for (const request of ["", "null", "[]", "{", '{"type":"renew"}', "x".repeat(5_000)])
        expect(await host.sendText(request).catch(String)).not.toBe(OK);
      expect(await host.send("check")).toContain("keepalived is not installed");
    });
  });
});
