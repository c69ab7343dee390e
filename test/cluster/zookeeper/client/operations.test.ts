import { expect, test } from "vitest";
import { OPERATIONS } from "../../../../cluster/zookeeper/client/operations.ts";
import { OPCODES } from "../../../../cluster/zookeeper/protocol/op-codes.ts";

test("what a client may ask for has records; what only servers say has none", () => {
  const without = Object.keys(OPCODES).filter((name) => !(name in OPERATIONS));
  expect(without).toEqual(["notification", "deleteContainer", "createSession", "error"]);
});
