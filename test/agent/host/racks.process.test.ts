/** Spreads four joined hosts over three racks by following the advice of `kelp status`. */
import { spawnSync } from "node:child_process";
import { beforeEach, expect, test } from "vitest";
import { useCleanup } from "../../harness/cleanup.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";

const OPTIONS = { timeout: 480_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const optionsOf = (number: number): string =>
  `--address 127.113.${process.pid % 250}.${number} --no-nbd --no-nfs --disk /mnt/disk1`;

function createMachine(name: string): Machine {
  const script = "/mnt/kelp/dist/cli/main.js";
  const machine = new Machine({ name, root, script, mounts: { "/mnt/kelp": process.cwd() } });
  onCleanup(async () => machine.kill());
  return machine;
}

test("the cluster survives the loss of its first rack", OPTIONS, async () => {
  const [a, b, c, d] = [
    createMachine("a"),
    createMachine("b"),
    createMachine("c"),
    createMachine("d"),
  ];
  await a.run(`kelp bootstrap ${optionsOf(1)}`);
  await a.run(
    "kelp bucket create s3://photos; echo early > /mnt/early; kelp s3 cp /mnt/early s3://photos/",
  );
  for (const [at, machine] of [b, c, d].entries()) {
    const roles = machine === d ? "monitor,osd,gateway" : "monitor,osd";
    const { token } = await a.json(`kelp host add --rack r${at + 1} --roles ${roles}`);
    await machine.run(`kelp join ${token} ${optionsOf(at + 2)}`);
  }
  // No host is a better choice, so the agents add this monitor again.
  const removal = async () => (await a.try("kelp monitor rm 3")).err;
  await expect.poll(removal, { timeout: 60_000 }).toBe("");
  const followed = new Set<string>();
  const followAdvice = async () => {
    const lines: string[] = (await d.json("kelp status")).rackTolerance;
    for (const line of lines.filter((each) => each.startsWith("kelp ") && !followed.has(each))) {
      await a.run(line.replace("NAME", "r1"));
      followed.add(line);
    }
    return lines.join();
  };
  await expect.poll(followAdvice, { timeout: 240_000, interval: 2_000 }).toMatch(/^survives/);
  expect([...followed]).toContain("kelp monitor rm 2");
  for (const machine of [a, b]) machine.kill();
  const copy = "kelp s3 cp s3://photos/early /mnt/late && kelp s3 cp /mnt/late s3://photos/";
  await expect.poll(() => d.try(copy), { timeout: 90_000 }).toMatchObject({ isSuccess: true });
  expect(await d.run("kelp s3 cp s3://photos/late -")).toBe("early\n");
  expect((await d.json("kelp status")).rackTolerance.join()).not.toContain("survives");
});
