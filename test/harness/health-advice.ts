/** Follows the advice of a health check as an operator would, using only the CLI. */
import { expect } from "vitest";
import type { HealthCheck, HealthReport } from "../../cluster/message/query.ts";
import type { HealthCode } from "../../controller/health/health-codes.ts";
import { waitFor } from "./cluster/wait.ts";

/** Runs `kelp` and returns its output. Throws if the command fails. */
export type Kelp = (...args: string[]) => string | Promise<string>;

interface AdviceOptions {
  /** Replaces placeholders that only the operator can fill in, such as DIR. */
  readonly values?: Readonly<Record<string, string>>;
  /** Answers the confirmation prompt of the last command. */
  readonly confirm?: boolean;
}

/** A command that cannot fix the problem by itself must print the culprit, or what the fix needs. */
interface SecondStep {
  readonly shows: string | RegExp;
  /** A command from the check's explanation or details, or else the operator's manual work. */
  readonly fix: string | ((output: string) => unknown);
}

const POLLING = { intervalMs: 50 };
/** Some checks are raised only after a minute. */
const RAISING = { ...POLLING, timeoutMs: 180_000 };

async function findCheck(kelp: Kelp, code: HealthCode): Promise<HealthCheck | undefined> {
  const { checks }: HealthReport = JSON.parse(await kelp("health", "--json"));
  return checks.find((check) => check.code === code);
}

export function waitForCheck(kelp: Kelp, code: HealthCode): Promise<HealthCheck> {
  return waitFor(`${code} is raised`, () => findCheck(kelp, code), RAISING);
}

/**
 * Waits for the check, runs the command that it suggests, and waits for it to clear. Pass `code` as
 * a literal: a test searches for these calls to find codes with untested advice.
 */
export async function followAdvice(
  kelp: Kelp,
  code: HealthCode,
  options: AdviceOptions & (SecondStep | { shows?: never; fix?: never }) = {},
): Promise<void> {
  const { values = {}, confirm, shows = "", fix } = options;
  let [advice, output] = ["", ""];
  const run = (command: string, isLast: boolean) => {
    advice = command;
    const fill = (word: string) => word.replaceAll(/[^:]+/g, (part) => values[part] ?? part);
    const [program, ...args] = command.split(" ").map(fill);
    expect(program, `the advice of ${code}`).toBe("kelp");
    const placeholders = args
      .flatMap((word) => word.split(":"))
      .filter((word) => /^[A-Z]+$/.test(word));
    expect(placeholders, `placeholders in "${command}"`).toEqual([]);
    return kelp(...args, ...(confirm && isLast ? ["--yes"] : []));
  };
  const runAdvice = async (): Promise<boolean> => {
    const { command, details, explanation } = await waitForCheck(kelp, code);
    if (typeof fix === "string") expect([...details, explanation].join("\n")).toContain(fix);
    output = await run(command, typeof fix !== "string");
    return typeof shows === "string" ? output.includes(shows) : shows.test(output);
  };
  // A check and the state that its command prints are published independently.
  await waitFor(`the advice of ${code} shows ${shows}`, runAdvice, {
    ...POLLING,
    details: () => `${advice}\n${output}`,
  });
  await (typeof fix === "string" ? run(fix, true) : fix?.(output));
  await waitFor(
    `${code} clears after "${advice}"`,
    async () => !(await findCheck(kelp, code)),
    POLLING,
  );
}
