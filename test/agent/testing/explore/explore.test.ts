import { expect, test } from "vitest";
import { buildEnvironment } from "../../../../agent/testing/child.ts";
import { explore, type Run } from "../../../../agent/testing/explore/explore.ts";
import { planTrials, type Trial } from "../../../../agent/testing/explore/trials.ts";
import type { LoggedRequest } from "../../../../agent/testing/fault-types.ts";
import { RequestLog } from "../../../../agent/testing/request-log.ts";

const PUT = { operation: "PutObject", method: "PUT", bucket: "b", key: "k", isConditional: false };
const GET = { ...PUT, operation: "GetObject", method: "GET" };

function record(...requests: readonly Omit<LoggedRequest, "ordinal">[]): LoggedRequest[] {
  const log = new RequestLog();
  for (const request of requests) log.add({ ...request, status: 200, fault: undefined });
  return log.list();
}

test("the log keeps the latest requests, with their ordinals", () => {
  const log = new RequestLog(2);
  for (const request of [GET, PUT, PUT, PUT])
    log.add({ ...request, status: 200, fault: undefined });
  expect(log.list().map(({ ordinal }) => ordinal)).toEqual([2, 3]);
});

test("tries conditional writes first, and a read before the middle of many uploads", () => {
  const requests = record(GET, PUT, PUT, PUT, PUT, { ...PUT, isConditional: true });
  const order = new Set(planTrials(requests).map((trial) => `${trial.operation} ${trial.ordinal}`));
  expect([...order].join()).toBe(
    "PutObject 5,PutObject 1,PutObject 4,GetObject 1,PutObject 2,PutObject 3",
  );
});

test("plans only the faults that can affect a request", () => {
  const deletion = { ...PUT, operation: "DeleteObjects", method: "POST", key: undefined };
  const typesOf = (request: Omit<LoggedRequest, "ordinal">) =>
    planTrials(record(request)).map(({ type }) => type);
  expect(typesOf(GET)).toEqual(["truncate-body", "internal-error"]);
  expect(typesOf(PUT)).toEqual([
    "drop-response",
    "error-after-write",
    "late-write",
    "internal-error",
  ]);
  expect(typesOf(deletion)).toContain("embedded-error");
  expect(typesOf({ ...GET, operation: "GetBucketLogging" })).toEqual([]);
});

interface Outcome {
  readonly command?: number;
  readonly check?: number;
  readonly isMissed?: boolean;
}

/** Explores two downloads. `decide` gets each trial and the number of runs before it. */
function simulate(decide: (trial: Trial | undefined, index: number) => Outcome, maxRuns = 100) {
  const requests = record(GET, GET);
  const toRun = (trial: Trial | undefined, { command = 0, check = 0, isMissed }: Outcome): Run => ({
    command: { status: command, isTimedOut: false, output: "" },
    check: { status: check, isTimedOut: false, output: "" },
    requests: requests.map((request) =>
      request.ordinal === trial?.ordinal && !isMissed ? { ...request, fault: trial.type } : request,
    ),
  });
  let runCount = 0;
  const explorer = {
    run: async (trial?: Trial) => toRun(trial, decide(trial, runCount++)),
    hasTime: () => runCount < maxRuns,
    onTrial: () => {},
    onFinding: () => {},
  };
  return explore(explorer, toRun(undefined, {}));
}

test("tells wrong data from giving up, even after the same fault", async () => {
  const { findings } = await simulate((trial) => {
    if (trial?.type === "internal-error") return { command: 1 };
    if (trial === undefined) return {};
    return { command: 1, check: trial.ordinal === 2 ? 1 : 0 };
  });
  expect(findings).toMatchObject([
    { verdict: "gave up", trial: { type: "truncate-body", ordinal: 1 }, similar: [] },
    { verdict: "gave up", trial: { type: "internal-error" }, similar: [{ ordinal: 2 }] },
    { verdict: "wrong data", trial: { type: "truncate-body", ordinal: 2 } },
  ]);
});

test("a failure that does not repeat is no finding", async () => {
  const result = await simulate((_, index) => ({ check: index === 0 ? 1 : 0 }));
  expect(result).toMatchObject({ findings: [], unconfirmed: [{ ordinal: 1 }], triedCount: 4 });
});

test("a failure without its fault is no finding", async () => {
  const result = await simulate((trial) => (trial ? { check: 1, isMissed: true } : {}));
  expect(result.findings).toEqual([]);
});

test("stops if a run without a fault fails", async () => {
  const result = await simulate(() => ({ command: 1 }));
  expect(result).toMatchObject({ findings: [], triedCount: 1, failedCleanRun: {} });
});

test("counts the faults that never fired, and stops when the time is up", async () => {
  const result = await simulate(() => ({ isMissed: true }), 2);
  expect(result).toMatchObject({ missed: [{}, {}], triedCount: 2, plannedCount: 4 });
});

test("the environment keeps no other source of AWS credentials", () => {
  const inherited = {
    AWS_PROFILE: "production",
    AWS_ENDPOINT_URL_S3: "https://s3.example.com",
    AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://169.254.170.23",
    AWS_CONFIG_FILE: "/home/config",
    NO_PROXY: "",
    no_proxy: "example.com",
    PATH: "/bin",
  };
  const connection = {
    endpoint: "http://127.0.0.1:1",
    region: "r",
    accessKey: "a",
    secretKey: "s",
  };
  const env = buildEnvironment(inherited, connection);
  expect(Object.entries(inherited).filter(([name, text]) => env[name] === text)).toEqual([
    ["PATH", "/bin"],
  ]);
  expect(env).toMatchObject({
    AWS_SHARED_CREDENTIALS_FILE: "/dev/null",
    AWS_EC2_METADATA_DISABLED: "true",
    no_proxy: "example.com,127.0.0.1",
  });
});
