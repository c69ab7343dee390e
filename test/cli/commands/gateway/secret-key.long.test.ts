import { afterEach, expect, test, vi } from "vitest";

const readFileSync = vi.fn(() => "from-a-pipe\n");

afterEach(() => {
  vi.doUnmock("node:fs");
  vi.resetModules();
});

test("a secret key of - is read from stdin", async () => {
  // Another test file in this process may have loaded the module already.
  vi.resetModules();
  vi.doMock("node:fs", async (original) => ({
    ...(await original<typeof import("node:fs")>()),
    readFileSync,
  }));
  const { readSecret } = await import("../../../../cli/commands/gateway/user.ts");
  expect(readSecret("literal")).toBe("literal");
  expect(readFileSync).not.toHaveBeenCalled();
  expect(readSecret("-")).toBe("from-a-pipe");
  expect(readFileSync).toHaveBeenCalledWith(0, "utf8");
});
