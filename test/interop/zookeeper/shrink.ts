/**
 * Shrinks a failing script. It drops ranges of steps, largest first, then single requests, then
 * elements of a request.
 */
import type { Script, ScriptRequest, Step } from "./script.ts";

export interface ShrinkOptions {
  /** Whether a script still produces a difference. */
  readonly fails: (script: Script) => Promise<boolean>;
  /** Bounds the work: each trial runs on both servers. */
  readonly maxTrials: number;
}

export async function shrinkScript(script: Script, options: ShrinkOptions): Promise<Script> {
  let best = script;
  let trialsLeft = options.maxTrials;
  const tryCandidate = async (candidate: Script): Promise<boolean> => {
    if (trialsLeft === 0) return false;
    trialsLeft -= 1;
    if (!(await options.fails(candidate))) return false;
    best = candidate;
    return true;
  };
  let size: number;
  do {
    size = measure(best);
    for (let rangeSize = best.length >> 1; rangeSize >= 1; rangeSize >>= 1) {
      // Work backwards, because later steps depend on earlier ones.
      for (let from = best.length - rangeSize; from >= 0; from -= rangeSize) {
        await tryCandidate(best.toSpliced(from, rangeSize));
      }
    }
    await dropRequests(() => best, tryCandidate);
  } while (measure(best) < size && trialsLeft > 0);
  return best;
}

type TryCandidate = (candidate: Script) => Promise<boolean>;

async function dropRequests(best: () => Script, tryCandidate: TryCandidate): Promise<void> {
  for (let index = best().length - 1; index >= 0; index--) {
    let smaller = smallerSteps(best()[index]);
    for (let at = 0; at < smaller.length;) {
      const candidate = smaller[at];
      if (candidate !== undefined && (await tryCandidate(best().with(index, candidate)))) {
        smaller = smallerSteps(best()[index]);
        at = 0;
      } else {
        at += 1;
      }
    }
  }
}

function smallerSteps(step: Step | undefined): Step[] {
  if (step === undefined || !("requests" in step)) return [];
  const { requests } = step;
  const minRequests = step.type === "send" ? 1 : 0;
  const without =
    requests.length > minRequests ? requests.map((_, at) => requests.toSpliced(at, 1)) : [];
  const within = requests.flatMap((request, at) =>
    smallerRequests(request).map((smaller) => requests.with(at, smaller)),
  );
  return [...without, ...within].map((fewer) => ({ ...step, requests: fewer }));
}

/** Returns variants with one list element removed: a multi operation, an ACL entry or a path. */
function smallerRequests(request: ScriptRequest): ScriptRequest[] {
  if (request.op === "raw") return [];
  return smallerValues(request.body).map((body) => ({ ...request, body }) as ScriptRequest);
}

function smallerValues(value: unknown): unknown[] {
  if (Array.isArray(value)) return value.map((_, at) => value.toSpliced(at, 1));
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return [];
  return Object.entries(value).flatMap(([name, field]) =>
    smallerValues(field).map((smaller) => ({ ...value, [name]: smaller })),
  );
}

function measure(script: Script): number {
  const requests = script.flatMap((step) => ("requests" in step ? step.requests : []));
  return requests.reduce((sum, request) => sum + elementCount(request), script.length);
}

function elementCount(value: unknown): number {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return 0;
  const own = Array.isArray(value) ? value.length : 1;
  return Object.values(value).reduce((sum, each) => sum + elementCount(each), own);
}
