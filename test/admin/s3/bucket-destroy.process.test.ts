/** Getting back the space that a user has filled with locked versions (invariants G12 and G52). */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { withContext } from "../../../cli/connect/controller.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

const cluster = useLocalCluster("--single");
const POLL = { timeout: 60_000 };
const kelp = (command: string) => cluster.kelp(...command.split(" "));

test("the cluster key destroys a locked bucket on a full cluster, and frees its space", async () => {
  const [file, credential] = [join(cluster.directory, "data"), join(cluster.directory, "ann.pem")];
  const listStripes = async () => JSON.parse(await kelp("object ls gateway.data --json"));
  const before = await listStripes();
  writeFileSync(file, randomBytes(1 << 20));
  await kelp("bucket create junk --object-lock");
  await kelp("bucket set junk --history 7d");
  await kelp("bucket lock junk --mode compliance --days 36500 --yes");
  for (const key of ["a", "a", "b"]) await kelp(`s3 cp ${file} s3://junk/${key}`);
  await expect(
    kelp("s3 lock s3://junk/a --mode compliance --until 9999-01-01 --yes"),
  ).rejects.toThrow("retention-max");
  await kelp("s3 lock s3://junk/b --hold");
  await kelp("s3 rm s3://junk/b");
  await kelp("osd set-ratios --nearfull 0.00001 --backfillfull 0.00002 --full 0.00003");
  await expect.poll(() => kelp("status --json"), POLL).toContain("OSD_FULL");

  const { coordinator } = resolveCluster({ dir: cluster.directory });
  await kelp(`auth create ann --role admin --out ${credential}`);
  const asAdmin = `bucket destroy junk --yes --coordinator ${coordinator} --key-file ${credential}`;
  expect((await runInProcess(asAdmin.split(" "))).err).toContain("cluster key");
  await expect(kelp("bucket destroy junk")).rejects.toThrow("--yes");
  expect(await listStripes()).not.toEqual(before);

  expect(JSON.parse(await kelp("bucket destroy junk --yes --json"))).toMatchObject({ deleted: 4 });
  await kelp("gateway gc --now");
  expect(await listStripes()).toEqual(before);
  expect(await kelp("bucket ls")).not.toContain("junk");
  expect(await kelp("history")).not.toContain("junk");
  expect(await kelp("log --security --json")).toMatch(/destroy bucket junk.*deleted bucket junk/s);
  const { entries } = await withContext({ dir: cluster.directory }, ({ session }) =>
    readAnnouncements(session.client),
  );
  expect(entries.filter(({ topic }) => topic === "deletion")).toHaveLength(1);
}, 280_000);
