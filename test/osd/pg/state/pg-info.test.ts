import { expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import { newerHistory } from "../../../../osd/pg/state/pg-info.ts";

test("of two histories the newer of each fact is true, whoever knows it", () => {
  const left = { started: epoch(5), clean: epoch(2) };
  const right = { started: epoch(4), clean: epoch(3) };
  expect(newerHistory(left, right)).toEqual({ started: 5, clean: 3 });
});
