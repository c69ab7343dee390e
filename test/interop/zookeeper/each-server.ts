/** Runs a suite against Apache ZooKeeper, which validates the suite, and then against Kelp. */

import { afterAll, beforeAll, describe } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE, APACHE_TOOL, INTEROP_SETTINGS, KELP } from "../../harness/cluster/server-kind.ts";
import { type InteropTool, interopTool } from "../../harness/interop.ts";

const START_TIMEOUT_MS = 60_000;

export interface ServerSuite {
  /** The client under test, such as "zkCli.sh". */
  readonly name: string;
  readonly size: 1 | 3;
  /** External programs that the suite needs besides the servers. */
  readonly tools: readonly InteropTool[];
}

export function eachServer(
  { name, size, tools }: ServerSuite,
  body: (ensemble: () => Ensemble) => void,
): void {
  for (const kind of [APACHE, KELP]) {
    const title = `${name} with ${kind.name}`;
    const inside = (): void => {
      let started: Ensemble | undefined;
      beforeAll(async () => {
        started = await Ensemble.start({ kind, size, settings: INTEROP_SETTINGS });
      }, START_TIMEOUT_MS);
      afterAll(() => started?.close());
      body(() => assertDefined(started, "the ensemble"));
    };
    withTools(kind === APACHE ? [APACHE_TOOL, ...tools] : tools, title, inside);
  }
}

/** Runs the suite, or skips it naming the first missing tool. */
function withTools(tools: readonly InteropTool[], title: string, body: () => void): void {
  const [tool, ...others] = tools;
  if (tool === undefined) describe(title, body);
  else interopTool(tool)(title, others.length === 0 ? body : () => withTools(others, "runs", body));
}
