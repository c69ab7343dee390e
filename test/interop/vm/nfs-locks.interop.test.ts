/** Two Linux NFSv4 clients share files on three joined hosts, while servers fail (F10 to F12). */
import { join } from "node:path";
import { expect, test } from "vitest";
import { waitFor } from "../../harness/cluster/wait.ts";
import { GUEST_TIMEOUT_MS, type Guest } from "./guest.ts";
import { bootLinux, describeWithLinux } from "./linux-guest.ts";
import { Site } from "./site.ts";

const MIB = 2 ** 20;
const MAX_STALL_MS = 20_000;
const POLL = { timeout: 90_000, interval: 500 };
const WAIT = { timeoutMs: GUEST_TIMEOUT_MS, intervalMs: 250 };
const START_QEMU =
  "qemu-system-x86_64 -machine none -accel tcg,tb-size=1 -display none -daemonize -pidfile qemu.pid";

async function formCluster(site: Site): Promise<void> {
  const [first, options] = [site.host(1), "--disk /mnt/disk1 --no-nbd"];
  const banner = await first.run(`kelp bootstrap --address ${site.ipOf(1)} ${options}`);
  await first.run(`kelp endpoint set --name s3.example.test --address ${site.ip}/24`);
  await first.run(`kelp fs create shared --clients ${site.ipOf(0)}/24`);
  for (const number of [2, 3])
    await site.host(number).run(`kelp join ${/kelp1_\S+/.exec(banner)?.[0]} ${options}`);
}

/** Returns the numbers of the rows that the guest has committed. */
async function listCommits(guest: Guest): Promise<number[]> {
  const output = await guest.run('echo "$(<commits)"');
  expect(output, "SQLite reports no error").not.toContain("Error");
  return output.match(/^\d+$/gm)?.map(Number) ?? [];
}

/** Waits until each guest has committed `count` more rows, and returns the milliseconds taken. */
async function waitForCommits(guests: readonly Guest[], count: number): Promise<number> {
  const startMs = performance.now();
  const waits = guests.map(async (guest) => {
    const total = (await listCommits(guest)).length + count;
    await waitFor(`${total} commits`, async () => (await listCommits(guest)).length >= total, WAIT);
  });
  await Promise.all(waits);
  return Math.round(performance.now() - startMs);
}

/** Stops the writers, and checks that the database has exactly the rows that they committed. */
async function expectIntactDatabase(guests: readonly Guest[]): Promise<void> {
  const numbers: number[] = [];
  let summary = "";
  for (const guest of guests) {
    summary = await guest.run(">stop; until grep -E 'rows|Error' commits; do sleep 0.2; done");
    numbers.push(...(await listCommits(guest)));
  }
  expect(summary).toBe(`integrity ok, ${numbers.length} rows`);
  expect(numbers.sort((a, b) => a - b)).toEqual(numbers.map((_, index) => index + 1));
}

/** Punches a hole with DEALLOCATE on one client, and finds it with SEEK on the other. */
async function expectSparseFiles(first: Guest, second: Guest): Promise<void> {
  await first.run("dd if=/dev/urandom of=/mnt/sparse bs=1M count=4");
  expect(await second.run("df -m --output=used /mnt")).toMatch(/\s4$/);
  await first.run("fallocate --punch-hole --offset 1M --length 2M /mnt/sparse");
  expect(await second.run("df -m --output=used /mnt")).toMatch(/\s2$/);
  expect(
    JSON.parse(await second.run("qemu-img map -f raw --output json /mnt/sparse")),
  ).toMatchObject([
    { start: 0, data: true },
    { start: MIB, data: false },
    { start: 3 * MIB, length: MIB, data: true },
  ]);
  await second.run("cmp -i 1M -n 2M /mnt/sparse /dev/zero");
}

describeWithLinux("Linux's NFSv4 client", () => {
  test("keeps its locks and open files when the server is killed, and when its host fails", async () => {
    const site = new Site();
    const [first, second] = await Promise.all([
      bootLinux(site.net, 61),
      bootLinux(site.net, 62),
      formCluster(site),
    ]);
    const guests = [first, second];
    for (const guest of guests) await guest.run(`mount -t nfs ${site.ip}:/shared /mnt`);
    await expectSparseFiles(first, second);

    const startQemu = `${START_QEMU} -drive file=/mnt/disk.qcow2,if=none`;
    await first.run(`qemu-img create -f qcow2 /mnt/disk.qcow2 1G && ${startQemu}`);
    await expect(second.run(startQemu)).rejects.toThrow('Failed to get "write" lock');

    // This job uses its descriptor again when ./resume is opened. O_DIRECT bypasses the page cache.
    const reuse = "<resume; echo after >&3; dd iflag=direct status=none <&4";
    await first.run(
      `mkfifo resume result; exec 3>/mnt/removed 4</mnt/removed; echo before >&3; (r=$(exec 2>&1; ${reuse}); echo $r >result) &`,
    );
    await second.run("rm /mnt/removed");

    await expect.poll(() => site.host(1).run("kelp health --detail"), POLL).toContain("HEALTH_OK");
    const writer = join(import.meta.dirname, "sqlite-writer.py");
    for (const guest of guests) await guest.run(`exec &>commits; python3 -S ${writer} /mnt/db &`);
    for (const fault of ["kill -9", "power loss"]) {
      await waitForCommits(guests, 5);
      const [holder = 0] = site.listHolders();
      if (fault === "kill -9")
        await site.host(holder).run("kill -9 $(pgrep --ns $$ --nslist net -f 'nfs ru[n]')");
      else {
        site.net.host(holder).disconnect();
        site.host(holder).kill();
      }
      // The first commit may have finished before the fault.
      const stallMs = await waitForCommits(guests, 2);
      process.stdout.write(`both clients committed again ${stallMs} ms after ${fault}\n`);
      expect.soft(stallMs).toBeLessThan(MAX_STALL_MS);
      await expect(second.run(startQemu)).rejects.toThrow('Failed to get "write" lock');
    }
    await expectIntactDatabase(guests);
    expect(await first.run(">resume; cat result")).toBe("before after");
    await first.run("pid=$(<qemu.pid); kill $pid; tail -s 0.1 --pid $pid -f /dev/null");
    await second.run(startQemu);
  });
});
