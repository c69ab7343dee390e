/** Follows the advice of a health check or an incident as an operator would, using only the CLI. */
import { expect } from "vitest";
import { ADVICE, type Advice, type AdviceKind } from "../../admin/view/advice.ts";
import { describeIncident, type Incident } from "../../admin/view/incidents.ts";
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

function toArguments(command: string, values: AdviceOptions["values"] = {}): string[] {
  const fill = (word: string) => word.replaceAll(/[^:]+/g, (part) => values[part] ?? part);
  const [program, ...args] = command.split(" ").map(fill);
  expect(program, command).toBe("kelp");
  const placeholders = args
    .flatMap((word) => word.split(":"))
    .filter((word) => /^[A-Z]+$/.test(word));
  expect(placeholders, `placeholders in "${command}"`).toEqual([]);
  return args;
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
    const args = toArguments(command, values);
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

interface IncidentOptions extends AdviceOptions {
  /** The disk, OSD or host that the advice must name. */
  readonly subject?: string;
  /** The manual work that the advice asks for before the command. */
  readonly prepare?: () => unknown;
  /** The work that the advice or the command's output asks for afterwards. */
  readonly finish?: (output: string) => unknown;
  /** Checks that the data is intact, or lacks exactly what the advice announced. */
  readonly verify: () => Promise<void>;
}

/**
 * Waits for an incident with that kind of advice, runs one of the commands that it shows, and waits
 * for it to end without causing another. Pass `kind` and `template` as literals: a test searches
 * for these calls to find untested advice (invariant C34).
 */
export async function followIncident(
  kelp: Kelp,
  kind: AdviceKind,
  template: string,
  { subject = "", values, confirm, prepare, finish, verify }: IncidentOptions,
): Promise<void> {
  const { nextStep }: Advice = ADVICE[kind];
  const fill = (text: string) => text.replaceAll("SUBJECT", subject);
  const command = fill(template);
  const isWanted = (incident: Incident) => {
    const text = describeIncident(incident).join("\n");
    return (
      text.includes(fill(nextStep)) && (incident.command === command || text.includes(command))
    );
  };
  let incidents: Incident[] = [];
  const read = async () => {
    ({ incidents } = JSON.parse(await kelp("health", "--json")));
    return incidents;
  };
  const polling = { ...RAISING, details: () => JSON.stringify(incidents, undefined, 2) };
  const find = async () => (await read()).find(isWanted);
  const incident = await waitFor(`an incident advises "${command}"`, find, polling);
  const others = incidents.filter((each) => each !== incident).map(({ id }) => id);

  await prepare?.();
  const args = toArguments(command, values);
  if (confirm) await expect(kelp(...args), "asks first").rejects.toThrow("--yes");
  const output = await kelp(...args, ...(confirm ? ["--yes"] : []));
  await finish?.(output);
  const hasEnded = async () => (await read()).every(({ id }) => others.includes(id));
  await waitFor(`the incident ends after "${command}"`, hasEnded, polling);
  await verify();
}
