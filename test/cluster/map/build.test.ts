import { expect, test } from "vitest";
import {
  advertiseBuild,
  listOsdBuilds,
  MAX_VERSION_LENGTH,
  parseBuild,
  RELEASE,
} from "../../../cluster/map/build.ts";
import { FEATURES } from "../../../cluster/map/features.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";

test("the advertisement describes this build and fits in a boot request", () => {
  expect(parseBuild(advertiseBuild())).toEqual({
    release: RELEASE,
    minWireVersion: SUPPORTED_PROTOCOL.minVersion,
    maxWireVersion: SUPPORTED_PROTOCOL.maxVersion,
    features: FEATURES,
  });
  const release = "10.20.30-dev.20270101120000.gabc1234.dirty";
  expect(parseBuild(advertiseBuild(release))).toMatchObject({ release, features: FEATURES });
  expect(advertiseBuild(release).length).toBeLessThanOrEqual(MAX_VERSION_LENGTH);
});

test("a number stands for the features after the named ones, as far as this build knows them", () => {
  const parse = (count: number) => parseBuild(`1+wire.4-5.history.${count}`).features;
  expect([parse(0), parse(1)]).toEqual([["history"], ["history", "local-reads"]]);
  expect(parse(999).at(-1)).toBe(FEATURES.at(-1));
});

test("OSD builds are listed by ID, whatever the order of their creation", () => {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [] });
  const builds = listOsdBuilds({ ...map, osds: new Map([...map.osds].reverse()) });
  expect(builds.map(({ name }) => name)).toEqual(["osd.0", "osd.1", "osd.2"]);
});

test.each(["", "0.1.0", "0.1.0+", "0.1.0+pg-split", "1+wire.4-.pg-split", "1+wire.4-5x.pg-split"])(
  "%j is a build of wire version 4 without features",
  (version) => {
    expect(parseBuild(version)).toMatchObject({ maxWireVersion: 4, features: [] });
  },
);
