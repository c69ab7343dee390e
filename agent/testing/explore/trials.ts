/** Chooses the faults to try on the requests of a passing run, and their order. */
import { HANDLERS } from "../../../gateway/s3/handlers/operations.ts";
import type { FaultType, LoggedRequest } from "../fault-types.ts";
import { changesObjects, IS_APPLICABLE, isWrite } from "../faults.ts";

/** One fault in one request. Keys may differ between runs, so the request is chosen by position. */
export interface Trial {
  readonly type: FaultType;
  readonly operation: string;
  readonly ordinal: number;
}

/** The faults that leave the client in doubt about the outcome come first. */
const WRITE_FAULTS: readonly FaultType[] = [
  "drop-response",
  "error-after-write",
  "late-write",
  "embedded-error",
  "conflict",
  "truncate-body",
  "internal-error",
];
const READ_FAULTS: readonly FaultType[] = ["truncate-body", "internal-error"];

/** The number of requests of each kind that are tried before the rest of any kind. */
const SAMPLE_SIZE = 2;

/**
 * Returns all trials, the most promising first. The first and last request of each kind come before
 * all others, so that a thousand similar uploads cannot use up the time. Riskier kinds come first.
 */
export function planTrials(requests: readonly LoggedRequest[]): Trial[] {
  const supported = requests.filter(({ operation }) => operation in HANDLERS);
  const byKind = Map.groupBy(
    supported,
    (request) => `${request.operation} ${request.isConditional}`,
  );
  const kinds = [...byKind.values()]
    .map(moveLastForward)
    .sort(([a], [b]) => rankRisk(a as LoggedRequest) - rankRisk(b as LoggedRequest));
  const ordered = [
    ...kinds.flatMap((kind) => kind.slice(0, SAMPLE_SIZE)),
    ...kinds.flatMap((kind) => kind.slice(SAMPLE_SIZE)),
  ];
  return ordered.flatMap((request) => {
    const { operation, ordinal } = request;
    return listFaults(request).map((type) => ({ type, operation, ordinal }));
  });
}

/** Moves the last request to the second place, because it is often the commit. */
function moveLastForward(requests: readonly LoggedRequest[]): LoggedRequest[] {
  const [first, ...rest] = requests;
  return first === undefined ? [] : [first, ...rest.slice(-1), ...rest.slice(0, -1)];
}

/** A lower rank is riskier. */
function rankRisk(request: LoggedRequest): number {
  if (request.isConditional) return 0;
  if (isWrite(request)) return changesObjects(request) ? 1 : 3;
  return request.operation === "GetObject" ? 2 : 4;
}

function listFaults(request: LoggedRequest): FaultType[] {
  return (isWrite(request) ? WRITE_FAULTS : READ_FAULTS).filter((type) =>
    type === "truncate-body" ? hasResponseBody(request) : IS_APPLICABLE[type](request),
  );
}

function hasResponseBody({ method, operation }: LoggedRequest): boolean {
  return method === "GET" || method === "POST" || operation.includes("Copy");
}
