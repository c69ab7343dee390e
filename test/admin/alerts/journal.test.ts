import { readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { followJournal } from "../../../admin/alerts/journal.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** Puts a systemd-cat on the PATH, and returns a function that reads what it has received. */
function installJournal(): () => string {
  const directory = temporaryDirectory();
  const journal = join(directory, "journal");
  writeFileSync(journal, "");
  writeFileSync(join(directory, "systemd-cat"), `#!/bin/sh\ncat >> ${journal}`, { mode: 0o755 });
  const { PATH } = process.env;
  vi.stubEnv("PATH", `${directory}${delimiter}${PATH}`).stubEnv("JOURNAL_STREAM", "1");
  onTestFinished(() => void vi.unstubAllEnvs());
  return () => readFileSync(journal, "utf8");
}

test("copies lines once if they are published between the watch and the read", async () => {
  const readJournal = installJournal();
  let mzxid = 1;
  let watchCount = 0;
  let notify = () => {};
  const publish = () => {
    mzxid += 1;
    notify();
  };
  const client = {
    onStatus: () => () => {},
    async exists(_: string, { watch }: { watch: () => void }) {
      watchCount += 1;
      notify = watch;
      return { mzxid };
    },
    async getData() {
      if (mzxid === 2) publish();
      return { data: Buffer.from(`${mzxid}\n`), stat: { mzxid } };
    },
  };
  followJournal(client as unknown as ZooKeeperClient, SILENT_LOG);
  await expect.poll(() => watchCount).toBe(1);
  publish();
  await expect.poll(() => watchCount, { timeout: 20_000 }).toBe(3);
  publish();
  await expect.poll(readJournal, { timeout: 20_000 }).toBe("3\n4\n");
});
