/** Repeated and interrupted runs of `kelp bootstrap` and `kelp join`. */
import { spawnSync } from "node:child_process";
import { beforeEach, expect, test } from "vitest";
import { Machine } from "../../../agent/host/machine.ts";
import { useCleanup } from "../../../harness/cleanup.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const OPTIONS = { timeout: 240_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

const optionsOf = (number: number): string =>
  `--address 127.89.${process.pid % 250}.${number} --no-nbd --no-nfs --disk /mnt/disk1`;

function createMachine(name: string): Machine {
  const script = "/mnt/kelp/dist/cli/main.js";
  const machine = new Machine({ name, root, script, mounts: { "/mnt/kelp": process.cwd() } });
  onCleanup(async () => machine.kill());
  return machine;
}

/** Kills the command once it has saved the host, and before it can print its result. */
const interrupt = (command: string): string =>
  `${command} & until [ -e /var/lib/kelp/host.json ]; do kill -0 $!; sleep 0.01; done; kill -9 $!; wait`;

test("an interrupted setup finishes, and a repeated one changes nothing", OPTIONS, async () => {
  const [first, second] = [createMachine("a"), createMachine("b")];
  const bootstrap = `kelp bootstrap ${optionsOf(1)}`;
  await first.run(interrupt(bootstrap));
  const { changed, token, tokenId } = await first.json(bootstrap);
  expect(changed).toBe(true);
  const join = `kelp join ${token} ${optionsOf(2)}`;
  await second.run(interrupt(join));
  expect(await second.json(join)).toMatchObject({ changed: true });

  const readState = () => first.run("kelp host token ls --json; kelp user ls --json");
  const before = await readState();
  const repeated = await first.json(bootstrap);
  expect(repeated).toMatchObject({ changed: false, name: "a" });
  expect(JSON.stringify(repeated) + (await first.run(bootstrap))).not.toMatch(
    /kelp1_|secret|:9080/,
  );
  expect(await second.json(join)).toMatchObject({ changed: false, name: "b" });
  expect((await first.try(`${bootstrap} --erasure 2+1`)).isSuccess).toBe(false);
  expect(await readState()).toBe(before);

  await second.run("kelp down --yes");
  expect(await second.json(join)).toMatchObject({ changed: true });
  expect(await first.json("kelp host token ls")).toMatchObject([{ id: tokenId, usesLeft: 1 }]);
});
