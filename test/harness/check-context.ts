import type { CheckContext, Finding } from "../../client/damage.ts";

/** A context without lost PGs or backups, which collects the findings. */
export function createCheckContext(
  client: Pick<CheckContext["client"], "operate" | "list">,
  overrides: Partial<CheckContext> = {},
): CheckContext & { readonly findings: Finding[] } {
  const findings: Finding[] = [];
  return {
    findings,
    client: {
      operate: (...parameters) => client.operate(...parameters),
      list: (...parameters) => client.list(...parameters),
      countFragments: async () => undefined,
      waitForEpoch: async () => {},
    },
    isLost: () => false,
    wasLost: overrides.isLost ?? (() => false),
    readBackup: async () => undefined,
    report: (finding) => void findings.push(finding),
    recordLoss: async () => {},
    onProgress: () => {},
    resume: (_, check) => check(),
    yieldTurn: async () => {},
    signal: new AbortController().signal,
    ...overrides,
  };
}
