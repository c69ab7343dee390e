import { expect, test } from "vitest";
import { OPERATIONS } from "../../../../gateway/s3/protocol/operation.ts";

test("no operation has two ways to be asked for", () => {
  const names = Object.values(OPERATIONS).flatMap((table) =>
    Object.values(table).flatMap((methods) => Object.values(methods ?? {})),
  );
  expect(names.toSorted()).toEqual([...new Set(names)].toSorted());
});
