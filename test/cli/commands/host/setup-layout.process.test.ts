/** The question of `kelp bootstrap` about the layout, on a terminal and with a tmpfs for each disk. */
import { beforeEach, describe, expect, test } from "vitest";
import { shellQuote } from "../../../../cluster/base/format.ts";
import { Machine } from "../../../agent/host/machine.ts";
import { useCleanup } from "../../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../../harness/cluster/net-hosts.ts";
import { compiledPath, KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const DISKS = ["a", "b", "c", "d"].map((name) => `/mnt/${name}`);
const MOUNT = DISKS.map((disk) => `mkdir -p ${disk}; mount -t tmpfs -o size=2G none ${disk}`);
const CHOOSE = `import(process.argv[1])
  .then(({ chooseProfile }) => chooseProfile(JSON.parse(process.argv[2])))
  .then((profile) => profile ? profile.k + "+" + profile.m : "replicas", (error) => error.code)
  .then((result) => console.log("\\n" + result))`;
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

function createHost() {
  const network = new NetHosts(1);
  const net = network.host(1);
  const machine = new Machine({ name: "host1", root, script: KELP_SCRIPT, net });
  onCleanup(() => {
    machine.kill();
    network.remove();
  });
  const run = (line: string) => machine.run([...MOUNT, line].join("\n"));
  return { address: net.address, run };
}

/** The end of the typed text acts as Ctrl-D. */
const onTerminal = (command: string, typed: string) =>
  `printf ${shellQuote(typed)} | script --quiet --return --command ${shellQuote(command)} /dev/null`;

describe.runIf(checkNamespaceSupport() === undefined)("bootstrap", () => {
  test("creates the layout that the user chooses", { timeout: 120_000 }, async () => {
    const { address, run } = createHost();
    const command = `kelp bootstrap --address ${address} --no-nbd --no-nfs --disk ${DISKS.join(" ")}`;
    const out = await run(`${onTerminal(command, "2+2\\n")}\nkelp status --json`);
    const { erasurePools } = JSON.parse(out.slice(out.indexOf("{")));
    expect(erasurePools).toMatchObject([{ profile: { k: 2, m: 2 } }]);
  });

  test("asks only if there is a choice, and a user to make it", { timeout: 120_000 }, async () => {
    const { address, run } = createHost();
    const choose = async (given: object, typed: string | undefined, prepare = "") => {
      const options = JSON.stringify({
        address,
        directory: "/var/lib/kelp",
        disk: DISKS,
        ...given,
      });
      const module = compiledPath("cli/commands/host/setup-layout.js");
      const words = [process.execPath, "--eval", CHOOSE, module, options];
      const command = words.map((word) => shellQuote(word)).join(" ");
      const line = typed === undefined ? `echo 2+2 | ${command}` : onTerminal(command, typed);
      return (await run(`${prepare}\n${line}`)).trim().split("\n").at(-1);
    };
    const answer = "2+2\\n";
    expect(await choose({}, "\\n")).toBe("replicas");
    expect(await choose({}, "")).toBe("REJECTED");
    expect(await choose({ yes: true, confirmed: "this formats" }, answer)).toBe("2+2");
    expect(await choose({ yes: true }, answer)).toBe("replicas");
    expect(await choose({}, undefined)).toBe("replicas");
    expect(await choose({ erasure: { k: 3, m: 3 } }, answer)).toBe("3+3");
    expect(await choose({ disk: DISKS.slice(1) }, "")).toBe("replicas");
    expect(await choose({}, answer, "umount /mnt/a /mnt/b")).toBe("replicas");
    expect(await choose({}, answer, "mkdir /var/lib/kelp; touch /var/lib/kelp/key")).toBe(
      "replicas",
    );
  });
});
