/** The extraction of a forged backup may report losses, but must stay in its subject's directories. */
import { deepStrictEqual } from "node:assert";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Series } from "../../../admin/repository/series.ts";
import { extract } from "../../admin/backup/extract/fixture.ts";

const TOP_LEVEL = [
  ".kelp-extract",
  "buckets",
  "damaged",
  "fs",
  "lost+found",
  "versions",
  "volumes",
];

export async function checkExtraction({ repository }: Series, target: string): Promise<void> {
  const parent = mkdtempSync(join(tmpdir(), "kelp-fuzz-"));
  const root = join(parent, "out");
  try {
    for (const to of ["list", "verify", root])
      await extract(repository, to, { target, includesVersions: true });
    deepStrictEqual(readdirSync(parent), ["out"]);
    deepStrictEqual(
      readdirSync(root).filter((name) => !TOP_LEVEL.includes(name)),
      [],
    );
  } finally {
    rmSync(parent, { recursive: true });
  }
}
