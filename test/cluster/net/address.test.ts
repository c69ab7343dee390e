import { BlockList, isIP, isIPv4, isIPv6 } from "node:net";
import { expect, test } from "vitest";
import { createPrng, randomBetween, randomPick } from "../../../cluster/base/prng.ts";
import { isIpv4, isLoopbackHost, normalizeIpv6 } from "../../../cluster/net/address.ts";

const PREFIXES = ["", "", "127.", "127.0.0.", "::", "::ffff:", "::ffff:127.0.", "0:0:0:0:0:0:"];
const PARTS = ["0", "1", "01", "00001", "127", "256", "7f00", "7F01", "7f0", "ffff", "g", "]", ""];
const SEPARATORS = [".", ".", ":", ":", "::"];

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("::1", "ipv6");

test("agrees with node:net on which text is an address, and which is on loopback", () => {
  const prng = createPrng(1);
  let loopbackCount = 0;
  for (let count = 0; count < 20_000; count++) {
    let text = randomPick(prng, PREFIXES) + randomPick(prng, PARTS);
    for (let left = randomBetween(prng, 0, 3); left > 0; left--)
      text += randomPick(prng, SEPARATORS) + randomPick(prng, PARTS);
    const isLoopback = isIP(text) !== 0 && LOOPBACK.check(text, isIPv6(text) ? "ipv6" : "ipv4");
    const expected = [isIPv4(text), isIPv6(text), isLoopback];
    const found = [isIpv4(text), normalizeIpv6(text) !== undefined, isLoopbackHost(text)];
    if (found.join() !== expected.join()) expect(found, text).toEqual(expected);
    loopbackCount += Number(isLoopback);
  }
  expect(loopbackCount).toBeGreaterThan(100);
});

test("localhost is the only name on loopback", () => {
  const names = ["localhost", "localhost.example", "127.0.0.1.example", "127.0.0.1%example"];
  expect(names.filter(isLoopbackHost)).toEqual(["localhost"]);
});
