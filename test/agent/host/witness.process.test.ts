/** Grows one disk into two hosts and a witness by following the advice of `kelp health`. */
import { spawnSync } from "node:child_process";
import { beforeEach, expect, test } from "vitest";
import { useCleanup } from "../../harness/cleanup.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { IS_LONG_RUN } from "../../sim/engine/seeds.ts";
import { Machine } from "./machine.ts";

const OPTIONS = { timeout: 240_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const addressOf = (number: number): string => `127.91.${process.pid % 250}.${number}`;

function createMachine(name: string): Machine {
  const script = "/mnt/kelp/dist/cli/main.js";
  const machine = new Machine({ name, root, script, mounts: { "/mnt/kelp": process.cwd() } });
  onCleanup(async () => machine.kill());
  return machine;
}

test("a witness lets two hosts tolerate the loss of one", OPTIONS, async () => {
  const [first, second, witness] = [createMachine("a"), createMachine("b"), createMachine("w")];
  const kelp = (...args: string[]) => first.run(`kelp ${args.join(" ")}`);
  const options = "--no-nbd --no-nfs --disk /mnt/disk1";
  const { token } = await first.json(`kelp bootstrap --address ${addressOf(1)} ${options}`);
  await first.run(
    "kelp bucket create s3://photos; echo early > /mnt/early; kelp s3 cp /mnt/early s3://photos/",
  );
  const values = { HOST: "a", DIR: "/mnt/disk2" };
  await followAdvice(kelp, "POOL_NO_REDUNDANCY", { values });
  await second.run(`kelp join ${token} --address ${addressOf(2)} ${options}`);
  await followAdvice(kelp, "POOL_SINGLE_COPY_WRITES", { values: { ...values, HOST: "b" } });
  const shows = /kelp1_\S+/;
  await followAdvice(kelp, "TOO_FEW_HOSTS", {
    shows,
    fix: async (output) => {
      const join = `kelp join ${shows.exec(output)?.[0]} --address ${addressOf(3)} --witness`;
      expect((await witness.try(`${join} --disk /mnt/disk1`)).isSuccess).toBe(false);
      expect((await witness.json(join)).daemons).toEqual([]);
    },
  });
  await expect
    .poll(() => second.json("kelp status"), { timeout: 60_000, interval: 500 })
    .toMatchObject({ tolerance: { service: { hosts: 1 } } });
  if (!IS_LONG_RUN) return;
  first.kill();
  await second.run("kelp host rm a --reduce-redundancy");
  expect(await second.json("kelp pool info gateway.data")).toMatchObject({
    size: 2,
    isAutomatic: true,
  });
  expect(await second.run("kelp s3 cp s3://photos/early -")).toBe("early\n");
});
