import fc from "fast-check";
import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import {
  type CoverOptions,
  coverLinks,
} from "../../../../monitor/controller/membership/link-cover.ts";

/** Links are written `from>to`. The tens digit of an OSD is its host. */
function cover(text: string, options: Partial<CoverOptions> = {}): number[] {
  const links = [...text.matchAll(/(\d+)>(\d+)/g)].map(([, from, to]) => ({
    from: osdId(Number(from)),
    to: osdId(Number(to)),
  }));
  return coverLinks(links, {
    hostOf: (osd) => `h${Math.floor(osd / 10)}`,
    affectedHosts: new Set(),
    isResponsive: () => true,
    isOnGatewayHost: () => false,
    ...options,
  }).sort((left, right) => left - right);
}

test.each([
  ["the unreachable end of a single link", "10>20", [20]],
  ["an OSD that all peers report", "20>10 30>10 11>10", [10]],
  ["an OSD that reports all peers", "10>20 10>30 10>11", [10]],
  ["the smaller of two hosts", "10>20 10>21 20>10 21>10", [10]],
  ["one host rather than fewer OSDs on two", "10>20 10>21 11>22 12>22", [20, 21, 22]],
  ["two broken OSDs", "10>30 10>40 10>50 20>30 20>40 20>50", [10, 20]],
])("chooses %s", (_, links, expected) => {
  expect(cover(links)).toEqual(expected);
});

test("prefers an OSD that the controller does not hear, and a host that is already affected", () => {
  expect(cover("10>20", { isResponsive: (osd) => osd !== 10 })).toEqual([10]);
  expect(cover("10>20", { affectedHosts: new Set(["h1"]) })).toEqual([10]);
});

test("covers every link", () => {
  const link = fc.uniqueArray(fc.nat(35), { minLength: 2, maxLength: 2 });
  fc.assert(
    fc.property(fc.array(link), (links) => {
      const chosen = cover(links.map((ends) => ends.join(">")).join(" "));
      return links.every((ends) => ends.some((osd) => chosen.includes(osd)));
    }),
  );
});
