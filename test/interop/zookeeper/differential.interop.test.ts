/**
 * Differential test against Apache ZooKeeper. It first validates itself: two Apache servers must
 * agree, and injected differences must be detected. `npm run zkdiff` runs more seeds.
 */

import { afterAll, beforeAll, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import {
  APACHE_REFERENCE,
  INTEROP_SETTINGS,
  KELP,
  type ServerKind,
} from "../../harness/cluster/server-kind.ts";
import { interopTool } from "../../harness/interop.ts";
import { librariesOf } from "../../harness/java-libraries.ts";
import { RANDOM_SEED } from "../../sim/engine/seeds.ts";
import { Differential } from "./differential.ts";
import { printScript } from "./script.ts";
import { targetOf } from "./script-run.ts";
import type { Transcript } from "./transcript.ts";

const STEP_COUNT = 150;
const SEEDS = [1, 2, 3, 4];
const START_TIMEOUT_MS = 60_000;

const INJECTION_OPTIONS = { stepCount: STEP_COUNT, maxTrials: 150 };

const suite = interopTool(librariesOf("zookeeper"));

suite("two Apache ZooKeeper servers", () => {
  const differential = useDifferential(APACHE_REFERENCE, APACHE_REFERENCE, 1);

  test.each([...SEEDS, RANDOM_SEED])("agree on seed %i", async (seed) => {
    expect((await differential().check(seed, { stepCount: STEP_COUNT }))?.text).toBeUndefined();
  });

  test.each<[what: string, tamper: (line: string) => string, smallest: RegExp]>([
    [
      "a wrong version after the second update",
      (line) => line.replace(/^(session.*reply.*\{ stat: \{.* version: )2,/, "$13,"),
      /setData/,
    ],
    [
      "a missing event",
      (line) => (/event nodeDeleted/.test(line) ? "" : line),
      /delete|close|setWatches/,
    ],
    ["a different error code", (line) => line.replace("NOTEMPTY", "NONODE"), /delete/],
    [
      "a write that consumes two zxids",
      (line) => line.replace(/(to setACL: ok zxid \+)/, "$11"),
      /setACL/,
    ],
  ])("detects and shrinks %s", async (_, tamper, smallest) => {
    const options = { ...INJECTION_OPTIONS, tamper: tampering(tamper) };
    for (const seed of SEEDS) {
      const found = await differential().check(seed, options);
      if (found === undefined) continue;
      expect(found.script.length).toBeLessThanOrEqual(8);
      expect(printScript(found.script)).toMatch(smallest);
      expect(found.text).toContain("expected:");
      return;
    }
    throw new Error("the injected difference was not detected");
  });

  test("detects an event that arrives after the reply that reveals the change", async () => {
    const late = (transcript: Transcript): Transcript =>
      transcript.map((lines) => afterReplies(lines));
    const found = await differential().check(1, { ...INJECTION_OPTIONS, tamper: late });
    expect(found?.text).toMatch(/event/);
    expect(found?.script.length).toBeLessThanOrEqual(4);
  });
});

for (const size of [1, 3] as const) {
  suite(`Kelp with ${size} servers`, () => {
    const differential = useDifferential(APACHE_REFERENCE, KELP, size);
    test.each([...SEEDS, RANDOM_SEED])("matches Apache ZooKeeper on seed %i", async (seed) => {
      expect((await differential().check(seed, { stepCount: STEP_COUNT }))?.text).toBeUndefined();
    });
  });
}

/** Starts both ensembles for the enclosing suite. */
function useDifferential(left: ServerKind, right: ServerKind, size: 1 | 3): () => Differential {
  const started: Ensemble[] = [];
  let differential: Differential | undefined;
  beforeAll(async () => {
    const [reference, subject] = await Promise.all(
      [left, right].map(async (kind) => {
        const ensemble = await Ensemble.start({ kind, size, settings: INTEROP_SETTINGS });
        started.push(ensemble);
        return targetOf(ensemble);
      }),
    );
    differential = new Differential({
      reference: assertDefined(reference, "the reference"),
      subject: assertDefined(subject, "the subject"),
    });
  }, START_TIMEOUT_MS);
  afterAll(async () => {
    for (const ensemble of started) await ensemble.close();
  });
  return () => assertDefined(differential, "both sides");
}

function tampering(change: (line: string) => string): (transcript: Transcript) => Transcript {
  return (transcript) => transcript.map((lines) => lines.map(change).filter((line) => line !== ""));
}

/** Reorders each session's lines within a step so that replies precede events. */
function afterReplies(lines: readonly string[]): readonly string[] {
  const owner = (line: string): string => line.slice(0, line.indexOf(":"));
  const owners = [...new Set(lines.map(owner))];
  return owners.flatMap((each) => {
    const own = lines.filter((line) => owner(line) === each);
    const isEvent = (line: string): boolean => line.includes(": event ");
    return [...own.filter((line) => !isEvent(line)), ...own.filter(isEvent)];
  });
}
