/** A host with a floating address, in a network namespace that has no route to anywhere else. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { compiledPath } from "../../harness/kelp-script.ts";

const { KELP_LONG } = process.env;
const TIMEOUT_MS = 120_000;
const [OWN_IP, FLOATING_IP] = ["198.18.0.1", "198.18.0.2"];
const SETUP = `ip link add lan type veth peer name switch
  for device in lo lan switch; do ip link set $device up; done
  ip address add ${OWN_IP}/24 dev lan; ip address add ${FLOATING_IP}/24 dev lan
  ip address add fd00::1/64 dev lan nodad
  until ip link show lan | grep -q 'state UP'; do sleep 0.1; done`;

async function runNode(setup: string, ...args: string[]): Promise<string> {
  const shell = ["sh", "-ec", `${SETUP}\n${setup}\nexec "$0" "$@"`, process.execPath, ...args];
  return (await promisify(execFile)("unshare", ["--net", ...shell], { timeout: TIMEOUT_MS }))
    .stdout;
}

function selectLocal(setup: string, addresses: readonly string[]): Promise<string[]> {
  const script = `import("${compiledPath("agent/layout/preflight.js")}").then(async (module) => {
    for (const ip of process.argv.slice(1))
      await module.requireLocalAddress(ip).then(() => console.log(ip), () => {});
  })`;
  return runNode(setup, "-e", script, ...addresses).then((out) => out.trim().split("\n"));
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: TIMEOUT_MS }, () => {
  test("ip_nonlocal_bind does not make another host's address pass as local", async () => {
    const setup = "for v in 4 6; do echo 1 > /proc/sys/net/ipv$v/ip_nonlocal_bind; done";
    const local = [OWN_IP, "FD00:0::1", "0.0.0.0", "::", "127.1.2.3", "::1"];
    expect(await selectLocal(setup, ["198.18.0.3", "fd00::3", ...local])).toEqual(local);
  });

  test("an address is local even if its interface has no carrier", async () => {
    expect(await selectLocal("ip link set lan down", ["198.18.0.3", OWN_IP])).toEqual([OWN_IP]);
  });

  test("no record of clients keeps the next holder from serving", async () => {
    const fuzzer = compiledPath("test/campaigns/fuzz/client-record.js");
    await expect(
      runNode("", fuzzer, OWN_IP, FLOATING_IP, KELP_LONG ? "2000" : "200"),
    ).resolves.toBe("");
  });
});
