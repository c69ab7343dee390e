import { expect } from "vitest";
import type { Member } from "../../harness/cluster/ensemble.ts";

/** Starts a member that must exit with code 1, and returns its error output. */
export async function expectStartFailure(member: Member): Promise<string> {
  member.start();
  const { code, stderr } = await member.daemon.waitForExit();
  expect(code).toBe(1);
  return stderr;
}
