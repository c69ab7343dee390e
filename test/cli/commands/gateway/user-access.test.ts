import { afterEach, expect, test, vi } from "vitest";

const readFileSync = vi.fn(() => "from-a-pipe\n");

afterEach(() => {
  vi.doUnmock("node:fs");
  vi.resetModules();
});

test("a secret need not stand on the command line", async () => {
  // Others of this process may have loaded the module already.
  vi.resetModules();
  vi.doMock("node:fs", async (original) => ({
    ...(await original<typeof import("node:fs")>()),
    readFileSync,
  }));
  const { secretOperand } = await import("../../../../cli/commands/gateway/user-access.ts");
  expect(secretOperand("given")).toBe("given");
  expect(readFileSync).not.toHaveBeenCalled();
  expect(secretOperand("-")).toBe("from-a-pipe");
  expect(readFileSync).toHaveBeenCalledWith(0, "utf8");
});
