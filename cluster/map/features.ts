/**
 * Cluster features: named formats and behaviours that an older build cannot handle.
 *
 * `OsdMap.features` is the set that the cluster has enabled. Code must check it before writing
 * anything that a daemon without the feature would have to decode. The set only grows.
 */
import { ClusterError } from "../base/error.ts";
import { formatQuantity } from "../base/format.ts";
import { type Codec, str } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";

/** The features of release 0.3.0, which every supported cluster has. Code uses them without a check. */
export const BASELINE = [
  "pg-split",
  "host-maintenance",
  "gateway-extensions",
  "block-volumes",
  "file-systems",
  "safeguards",
  "bulk-load",
  "rebalancing",
  "alerts",
  "s3-additions",
  "fs-snapshots",
  "history",
  "full-backup",
  "safe-recovery",
  "object-forks",
  "safe-retries",
  "local-reads",
  "large-stores",
  "incremental-backups",
  "hardware-changes",
  "insight",
  "rgw-admin",
] as const;

/**
 * The features that this build supports: one for each release after the baseline. Only append,
 * because names are stored and builds count them.
 */
export const FEATURES = [...BASELINE, "release-0-4"] as const;
export type Feature = (typeof FEATURES)[number];

export const ALL_FEATURES: ReadonlySet<Feature> = new Set(FEATURES);

const FEATURE_NAME = /^[a-z0-9-]{1,32}$/;

export function isFeature(name: string): name is Feature {
  return FEATURES.some((feature) => feature === name);
}

export interface FeatureMap {
  readonly epoch: number;
  readonly features: ReadonlySet<Feature>;
}

/** Epoch 0 is the empty map of a new cluster. */
export function predatesBaseline(map: FeatureMap): boolean {
  return map.epoch > 0 && !BASELINE.every((feature) => map.features.has(feature));
}

/** Throws UPGRADE_UNFINISHED if the map lacks a baseline feature. `subject` names the map's owner. */
export function requireBaselineFeatures(subject: string, map: FeatureMap): void {
  if (predatesBaseline(map)) throw unfinishedUpgradeError(subject, map);
}

export function unfinishedUpgradeError(subject: string, { features }: FeatureMap): ClusterError {
  const missing = BASELINE.filter((feature) => !features.has(feature));
  const message = `the map of ${subject} lacks ${formatQuantity(missing.length, "feature")} of release 0.3.0, starting with "${missing[0]}"`;
  return new ClusterError("UPGRADE_UNFINISHED", message);
}

export class UnknownFeatureError extends CodecError {
  readonly #problem: string;

  constructor(feature: string, offset: number) {
    const problem = `this build does not support the cluster feature "${feature}"`;
    super("UNKNOWN_FEATURE", problem, offset);
    this.#problem = problem;
  }

  /** The error for the operator, who must not mistake the map for a corrupt one. */
  toClusterError(): ClusterError {
    const message = `${this.#problem}, which the cluster has enabled; upgrade Kelp on this host`;
    return new ClusterError("PROGRAM_OUTDATED", message);
  }
}

/** Fails on an unknown feature, so a build never uses a map that it may misread (invariant C12). */
export const featureCodec: Codec<Feature> = {
  encode: (out, feature) => str.encode(out, feature),
  decode(input) {
    const name = str.decode(input);
    if (isFeature(name)) return name;
    if (!FEATURE_NAME.test(name)) throw input.fail("OUT_OF_RANGE", "invalid feature name");
    throw new UnknownFeatureError(name, input.offset);
  },
};
