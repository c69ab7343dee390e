/** `kelp bootstrap` with Apache ZooKeeper as the coordinator. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { useCleanup } from "../../harness/cleanup.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE, APACHE_TOOL, INTEROP_SETTINGS } from "../../harness/cluster/server-kind.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";

const OPTIONS = { timeout: 240_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const addressOf = (number: number): string => `127.78.${process.pid % 250}.${number}`;

function createMachine(name: string): Machine {
  const script = "/mnt/kelp/dist/cli/main.js";
  const machine = new Machine({
    name,
    root,
    script,
    mounts: { "/mnt/kelp": process.cwd() },
  });
  onCleanup(async () => {
    await machine.try("kelp down --yes");
    machine.kill();
  });
  return machine;
}

interopTool(APACHE_TOOL)("--coordinator", () => {
  test("hosts run standalone controllers against Apache ZooKeeper", OPTIONS, async () => {
    const ensemble = await Ensemble.start({ kind: APACHE, size: 1, settings: INTEROP_SETTINGS });
    onCleanup(() => ensemble.close());
    const [first, second] = [createMachine("host1"), createMachine("host2")];
    const coordinator = `--coordinator ${ensemble.connectString}/storage --coordinator-tls off`;
    const bootstrap = (number: number) =>
      `kelp bootstrap --address ${addressOf(number)} --disk /mnt/disk1 ${coordinator}`;
    expect((await first.try(bootstrap(2))).err).toContain("does not exist");
    await first.run(`kelp znode create /storage --server ${ensemble.connectString}`);
    const { token } = await first.json(bootstrap(2));
    expect((await second.try(bootstrap(3))).err).toMatch(/kelp join.*--coordinator/);
    expect(existsSync(second.pathOf("var/lib/kelp"))).toBe(false);
    await second.run(`KELP_TOKEN=${token} kelp join --address ${addressOf(3)} --disk /mnt/disk1`);

    await first.run("kelp bucket create s3://photos; kelp s3 cp /etc/passwd s3://photos/");
    expect(await second.run("kelp s3 ls s3://photos")).toContain("passwd");
    const { daemons } = await second.json("kelp restart --rolling --dry-run --force");
    expect(daemons.slice(0, 3)).toEqual(["controller.host1", "controller.host2", "osd.0"]);
    await first.run("kelp down --yes");
    expect((await second.json("kelp status")).controller.name).toBe("controller.host2");
  });
});
