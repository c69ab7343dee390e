/** Runs Ceph's osdmaptool on Kelp's maps. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { toOsdMap } from "../../bench/placement/ceph-scheme.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { encodeCephOsdMap } from "../../cluster/map/ceph/ceph-osdmap.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type PgId, parsePgId } from "../../cluster/map/pg-id.ts";
import { type PgTable, pgTable } from "../../cluster/map/pg-table.ts";
import type { PlacementMap, UpmapPair } from "../../cluster/map/placement.ts";

const FSID = "6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55";

export class Osdmaptool {
  readonly #folder = mkdtempSync(join(tmpdir(), "kelp-osdmaptool-"));

  close(): void {
    rmSync(this.#folder, { recursive: true });
  }

  /** Sets the map for the following runs. */
  setMap(map: OsdMap, osdCount?: number): void {
    const options = osdCount === undefined ? { fsid: FSID } : { fsid: FSID, osdCount };
    writeFileSync(join(this.#folder, "osdmap"), encodeCephOsdMap(map, options));
  }

  /** Like `setMap`, for a map that contains only placement data. */
  setPlacementMap(map: PlacementMap): void {
    this.setMap(toOsdMap(map), map.osds.length);
  }

  /** Returns the map file, which some osdmaptool options rewrite. */
  file(): Uint8Array {
    return readFileSync(join(this.#folder, "osdmap"));
  }

  run(...options: string[]): string {
    return execFileSync("osdmaptool", ["osdmap", ...options], {
      cwd: this.#folder,
      encoding: "utf8",
      // Discard warnings about missing keyrings and devices.
      stdio: ["ignore", "pipe", "ignore"],
      maxBuffer: 2 ** 26,
    });
  }

  /** Runs the upmap balancer and returns the commands that it proposes. */
  balance(): { commands: string } {
    this.run("--upmap", "upmap", "--upmap-deviation", "1", "--upmap-max", "100000");
    return { commands: readFileSync(join(this.#folder, "upmap"), "utf8") };
  }
}

/** Returns the upmap items that these commands create in a map that has none. */
export function parseUpmapCommands(commands: string): PgTable<readonly UpmapPair[]> {
  const lines = commands.split("\n");
  // osdmaptool may add and remove a PG's items in the same run.
  const removed = new Set(lines.map((line) => /rm-pg-upmap-items (\S+)/.exec(line)?.[1]));
  const entries: [PgId, UpmapPair[]][] = [];
  for (const line of lines) {
    const [, name = "", ids = ""] = /pg-upmap-items (\S+) (.*)$/.exec(line) ?? [];
    const pg = parsePgId(name);
    if (pg === undefined || removed.has(name)) continue;
    const numbers = ids.trim().split(/\s+/).map(Number);
    const pairs: UpmapPair[] = [];
    for (let index = 0; index + 1 < numbers.length; index += 2) {
      pairs.push({ from: osdId(numbers[index] ?? -1), to: osdId(numbers[index + 1] ?? -1) });
    }
    entries.push([pg, pairs]);
  }
  return pgTable(entries);
}
