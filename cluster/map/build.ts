/**
 * Builds: what a daemon advertises about its code. A daemon advertises in the version string that
 * it already reports, as SemVer build metadata, so the advertisement needs no new encoding:
 *
 *   0.2.0+wire.4-5.pg-split.host-maintenance
 *
 * The length is limited, so the features after "safe-retries" appear only as a count, at the end.
 */
import { SUPPORTED_PROTOCOL } from "../wire/handshake.ts";
import { FEATURES, type Feature } from "./features.ts";
import type { OsdMap } from "./osd-map.ts";
import { RELEASE } from "./release.ts";

export { RELEASE };

/** The controller rejects the boot of an OSD with a longer version string. */
export const MAX_VERSION_LENGTH = 255;

const NAMED_FEATURES = FEATURES.slice(0, FEATURES.indexOf("safe-retries") + 1);
const COUNTED_FEATURES = FEATURES.slice(NAMED_FEATURES.length);

/** The only wire version of the builds that advertise nothing. */
const UNADVERTISED_WIRE_VERSION = 4;

export interface Build {
  readonly release: string;
  readonly minWireVersion: number;
  readonly maxWireVersion: number;
  /** May include features that this build does not know. */
  readonly features: readonly string[];
}

/** Returns the version string of this build. */
export function advertiseBuild(release = RELEASE): string {
  const { minVersion, maxVersion } = SUPPORTED_PROTOCOL;
  const features = [...NAMED_FEATURES, COUNTED_FEATURES.length].join(".");
  return `${release}+wire.${minVersion}-${maxVersion}.${features}`;
}

/** A version string without a valid advertisement stands for a build without features. */
export function parseBuild(version: string): Build {
  const [release = "", metadata = ""] = version.split("+", 2);
  const [, min, max, features] = /^wire\.(\d{1,5})-(\d{1,5})(?:\.(.*))?$/.exec(metadata) ?? [];
  return {
    release,
    minWireVersion: Number(min ?? UNADVERTISED_WIRE_VERSION),
    maxWireVersion: Number(max ?? UNADVERTISED_WIRE_VERSION),
    features: features?.split(".").flatMap(expandFeatures) ?? [],
  };
}

function expandFeatures(field: string): string[] {
  return /^\d+$/.test(field) ? COUNTED_FEATURES.slice(0, Number(field)) : [field];
}

export interface DaemonBuild {
  readonly kind:
    | "monitor"
    | "controller"
    | "osd"
    | "gateway"
    | "nbd"
    | "nfs"
    | "agent"
    | "dashboard";
  /** For display: "osd.3". */
  readonly name: string;
  /** Undefined if the daemon exists but its build is unknown. */
  readonly version: string | undefined;
}

/** Lists every OSD that has a store, up or down, with the build of its last boot. */
export function listOsdBuilds({ osds }: OsdMap): DaemonBuild[] {
  return [...osds]
    .filter(([, { born, destroyed }]) => born !== 0 && !destroyed)
    .sort(([left], [right]) => left - right)
    .map(([osd, { version }]) => ({ kind: "osd", name: `osd.${osd}`, version }));
}

/** Returns the names of the daemons that are not known to support the feature (invariant C12). */
export function findBlockers(daemons: readonly DaemonBuild[], feature: Feature): string[] {
  return [...groupByVersion(daemons)].flatMap(([version, names]) =>
    version !== undefined && parseBuild(version).features.includes(feature) ? [] : names,
  );
}

/** Returns the names of the daemons for each version string. */
export function groupByVersion(daemons: readonly DaemonBuild[]): Map<string | undefined, string[]> {
  const groups = new Map<string | undefined, string[]>();
  for (const { name, version } of daemons) {
    const names = groups.get(version);
    if (names === undefined) groups.set(version, [name]);
    else names.push(name);
  }
  return groups;
}
