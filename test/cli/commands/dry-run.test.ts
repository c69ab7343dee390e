import { join } from "node:path";
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { beforeAll, expect, test, vi } from "vitest";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { createProgram } from "../../../cli/program.ts";
import { startStubAgent } from "../../agent/local/stub-agent.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { KelpCluster } from "../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll, { osds: 5 });
const directory = useTemporaryDirectory(beforeAll);

/** The commands whose subcommands can change the cluster map. */
const GROUPS = ["osd", "pool", "disk", "crush", "cluster flag", "cluster blocklist", "pg", "map"];

/** The commands in GROUPS that leave the map alone, or that run a daemon which changes it. */
const WITHOUT_DRY_RUN = {
  osd: "run mkfs fsck extract corrupt start tree ls info ok-to-stop safe-to-destroy",
  pool: "ls info",
  disk: "enable-encryption erase ls",
  crush: "get-map convert test",
  "crush rule": "ls",
  "cluster blocklist": "ls",
  map: "dump",
  "map history": "info",
  pg: "map ls info balancer scrub repair give-up-unfound",
};

/** Valid arguments for every command that changes the map. osd.4 is down, out and empty. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  "osd in": "4",
  "osd out": "0",
  "osd down": "0",
  "osd set": "0 --reweight 0.5 --class ssd",
  "osd kill": "0 1",
  "osd stop": "0",
  "disk add": "h9",
  "disk replace": "0",
  "disk rm": "h0:osd.0",
  "osd destroy": "4",
  "osd lost": "4",
  "osd set-ratios": "--full 0.99",
  "pool create": "other 8 --size 1",
  "pool rm": "images",
  "pool set": "images size 2",
  "crush add-bucket": "r1 rack default",
  "crush add-host": "h0 --zone a",
  "crush move": "osd.0 h1",
  "crush rule create-replicated": "other default host",
  "crush rule rm": "spare",
  "crush set-map": "MAP_FILE",
  "pg upmap set": "1.0 0 1 2",
  "pg upmap rm": "1.1",
  "cluster flag set": "noout",
  "cluster flag unset": "noscrub",
  "cluster blocklist rm": "client.1",
  "pg recreate": "1.0",
  "map undo": "",
};

const supervisorCalls: string[] = [];

beforeAll(async () => {
  for (const line of [
    "osd down 4",
    "osd out 4",
    "pool create images 8",
    "pg upmap set 1.1 1 2 3",
    "crush rule create-replicated spare default host",
    "cluster flag set noscrub",
  ]) {
    await kelp.out(...line.split(" "));
  }
  await kelp.out("crush", "get-map", "-o", join(directory, "map"));
  await kelp.reportStats();
  // The controller publishes this by itself, which a test would blame on its command.
  await vi.waitUntil(() => kelp.map.rebuiltOsds.size > 0, { timeout: 20_000 });
  const [port = 0] = await freePorts(1);
  const layout = { ...newLayout("one", {}), ports: { agent: port } };
  const record = async (name: string) => void supervisorCalls.push(name);
  const supervisor = { run: () => supervisorCalls.push("run"), stop: record, kill: record };
  const agent = await startStubAgent({ directory, layout, keyring: kelp.keyring }, supervisor);
  agent.register(kelp.client);
  kelp.onStop(() => agent.close());
  await vi.waitFor(() => kelp.out("osd", "start", "0"), { timeout: 20_000 });
});

function listLeaves(
  command: CommandUnknownOpts,
  path: string,
): (readonly [string, CommandUnknownOpts])[] {
  if (command.commands.length === 0) return [[path, command]];
  return command.commands.flatMap((child) => listLeaves(child, `${path} ${child.name()}`));
}

test("every command that changes the cluster map takes --dry-run", async () => {
  const { commands } = await createProgram("1.2.3");
  const leaves = commands
    .flatMap((command) => listLeaves(command, command.name()))
    .filter(([path]) => GROUPS.some((group) => path.startsWith(`${group} `)));
  const pathsWhere = (hasDryRun: boolean) =>
    leaves
      .filter(([, { options }]) => options.some(({ long }) => long === "--dry-run") === hasDryRun)
      .map(([path]) => path)
      .sort();
  const exempt = Object.entries(WITHOUT_DRY_RUN).flatMap(([group, names]) =>
    names.split(" ").map((name) => `${group} ${name}`),
  );
  expect(pathsWhere(false)).toEqual(exempt.sort());
  expect(pathsWhere(true)).toEqual(Object.keys(ARGUMENTS).sort());
});

test.each(Object.entries(ARGUMENTS))("%s --dry-run changes nothing", async (path, given) => {
  const args = `${path} ${given} --dry-run`
    .split(" ")
    .filter((arg) => arg !== "")
    .map((arg) => (arg === "MAP_FILE" ? join(directory, "map") : arg));
  const { epoch } = kelp.map;
  const lines = (await kelp.out(...args)).trimEnd().split("\n");
  expect(lines.at(-1)).toBe("Dry run: nothing was changed.");
  expect(lines.filter(({ length }) => length > 80)).toEqual([]);
  expect(await kelp.json(...args)).toMatchObject({ bytes: expect.any(Number) });
  expect([kelp.map.epoch, supervisorCalls]).toEqual([epoch, []]);
});

test("a dry run shows the movement and the PGs that would block", async () => {
  const onOsd = (await kelp.json("pg", "ls", "--osd", "0")).length;
  const out = await kelp.out("osd", "out", "0", "--dry-run");
  expect(out).toContain("Change        osd.0 marked out\n");
  expect(out).toContain(`Data to move  ${onOsd}.0 MiB (${onOsd} objects in ${onOsd} PGs)\n`);
  expect(out).toMatch(/\nFullest OSD {3}osd\.[1-3] with 8\.0 MiB, disk 10\.0% full\n/);
  expect(await kelp.out("osd", "kill", "0", "1", "--dry-run")).toMatch(
    /\nAvailability {2}\d PGs? would fall below min_size, which blocks I\/O: 1\./,
  );
});

test("a dry run reports a missing confirmation, but fails without a required --force", async () => {
  const { confirmation } = await kelp.json("osd", "destroy", "4", "--purge", "--dry-run");
  expect(confirmation).toMatch(/cannot be undone/);
  const unsafe = ["osd", "set", "0,1,2,3", "--weight", "0"];
  expect(await kelp.run(...unsafe, "--dry-run")).toEqual(await kelp.run(...unsafe));
  // PG 1.1 keeps its OSDs because of its upmap.
  expect((await kelp.json(...unsafe, "--dry-run", "--force")).belowMinSizeCount).toBe(7);
});
