/**
 * Cluster features: named formats and behaviours that an older build cannot handle.
 *
 * `OsdMap.features` is the set that the cluster has enabled. Code must check it before writing
 * anything that a daemon without the feature would have to decode. The set only grows.
 */
import { type Codec, str } from "../wire/codec.ts";

/** The features that this build supports. Names are stored on disk and must never change. */
export const FEATURES = ["pg-split", "host-maintenance"] as const;
export type Feature = (typeof FEATURES)[number];

export const ALL_FEATURES: ReadonlySet<Feature> = new Set(FEATURES);

const FEATURE_NAME = /^[a-z0-9-]{1,32}$/;

export function isFeature(name: string): name is Feature {
  return FEATURES.some((feature) => feature === name);
}

/** Decoding fails on an unknown feature, so a build never uses a map that it may misread. */
export const featureCodec: Codec<Feature> = {
  encode: (out, feature) => str.encode(out, feature),
  decode(input) {
    const name = str.decode(input);
    if (isFeature(name)) return name;
    if (!FEATURE_NAME.test(name)) throw input.fail("OUT_OF_RANGE", "invalid feature name");
    throw input.fail("UNKNOWN_TYPE", `this build does not support the cluster feature "${name}"`);
  },
};
