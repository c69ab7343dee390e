/**
 * The files in releases/. VERSION.tsv has samples of the formats that a release adds, and grows until
 * the release is made. VERSION.tar.gz has its data directory, and exists from then on.
 */
import { existsSync } from "node:fs";
import { BASELINE, FEATURES } from "../../../cluster/map/features.ts";

export const RELEASES = "test/campaigns/upgrade/releases";

/** The releases that added formats, oldest first. The feature "release-0-4" stands for 0.4.0. */
export function listFormatReleases(): string[] {
  const later = FEATURES.slice(BASELINE.length).map((feature) => {
    const [, major, minor] = /^release-(\d+)-(\d+)$/.exec(feature) ?? [];
    if (major === undefined)
      throw new Error(`rename the feature ${feature} to release-MAJOR-MINOR`);
    return `${major}.${minor}.0`;
  });
  return ["0.3.0", ...later];
}

export function isReleased(version: string): boolean {
  return existsSync(`${RELEASES}/${version}.tar.gz`);
}
