import { expect, test } from "vitest";
import { obtainOsdId } from "../../../cluster/coordination/host-osds.ts";

test("osdNew is repeated if an older controller answers its retry without a result", async () => {
  const results = [undefined, '{"osd":7}'];
  expect(await obtainOsdId(async () => results.shift())).toBe(7);
});
