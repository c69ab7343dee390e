import { expect, test } from "vitest";
import { ObjectClient } from "../../../../cli/commands/object/object-client.ts";
import type { ClusterClient, OperateOptions } from "../../../../cluster/client/cluster-client.ts";
import type { OperationFailure } from "../../../../cluster/message/osd-op.ts";
import { POOL } from "../../../cluster/client/object-maps.ts";

const given: OperateOptions[] = [];

function refusing(code: OperationFailure, detail: string): ObjectClient {
  const client: Pick<ClusterClient, "operate" | "list"> = {
    operate: async (_at, _steps, options = {}) => {
      given.push(options);
      return { type: "failed", failure: { code, step: 0, detail } };
    },
    list: async () => ({ objects: [], cursor: undefined }),
  };
  return new ObjectClient(client, { pool: POOL, name: "rbd" }, 5_000);
}

test.each([
  ["NOT_FOUND", "", "rbd/a: the object does not exist"],
  ["NOT_FOUND", "the object does not exist", "rbd/a: the object does not exist"],
  ["FULL", "osd.3", "rbd/a: an OSD is full, or the pool's quota is used up: osd.3"],
] as const)("%s %s is told once, and as a refusal", async (code, detail, message) => {
  const outcome = refusing(code, detail).carryOut("a", [{ type: "stat" }]);
  await expect(outcome).rejects.toMatchObject({ message, exitCode: 3 });
  expect(given.at(-1)).toEqual({ timeoutMs: 5_000 });
});

test("a version that has changed is told in the words of whoever relied on it", () => {
  const failure = { code: "MISMATCH", step: 0, detail: "version 3'4" } as const;
  const objects = refusing("MISMATCH", "");
  const told = () => objects.done("a", { type: "failed", failure }, "it was changed");
  expect(told).toThrow("rbd/a: it was changed");
});
