/** Revocation stops operations in progress (invariant A18). */
import { expect, test } from "vitest";
import { CallerWatch, MAX_UNVERIFIED_MS } from "../../../admin/api/caller-watch.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { defineOperation, runOperation } from "../../../admin/core/operation.ts";
import type { SignIn } from "../../../admin/s3/sign-ins.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";

const KEY = { accessKey: "key", secretKey: new Secret("secret-key"), createdMs: 1 };
const ANN = newUser({
  name: "ann",
  createdMs: 1,
  role: "admin",
  keys: [KEY],
  apiKeys: [{ accessKey: "key", secretHash: "hash", createdMs: 1 }],
  oidc: { issuer: "https://issuer.test", subject: "ann" },
  rateLimit: { bytesPerSecond: 100 },
});

function setUp(method: SignIn["method"]) {
  const clock = new FakeClock();
  const state = { user: ANN as User | undefined, listProviders: async () => [{ name: "key" }] };
  const users = { staleSinceMs: undefined as number | undefined, byId: () => state.user };
  const watch = new CallerWatch({ clock, users, listProviders: () => state.listProviders() });
  const account = watch.accountOf({ user: ANN, method, source: "key" });
  const context = new OperationContext({} as Session, { role: "apiAdmin", author: "ann", account });
  const records: string[] = [];
  context.audit = async (text) => void records.push(text);
  const update = (change: Partial<User> | undefined) => {
    state.user = change && { ...ANN, ...change };
    watch.checkAll();
  };
  /** Starts an operation that never checks its signal. The result lets it end. */
  const start = (step: (context: OperationContext) => unknown, change?: string) => {
    const latch = new Latch();
    const operation = defineOperation({
      name: "test",
      summary: "",
      allow: ["apiAdmin"],
      input: {},
      output: "internal",
      run: (context) => latch.released.then(() => void step(context)),
      audit: () => change,
    });
    const outcome = runOperation(context, operation, {}).then(
      () => "done",
      (error) => error.reason ?? error.code,
    );
    return () => {
      latch.release();
      return outcome;
    };
  };
  return { clock, state, users, account, records, update, start };
}

const takeStep = (context: OperationContext) => context.session;

test.each<[SignIn["method"], string, Partial<User> | undefined]>([
  ["link", "removal", undefined],
  ["link", "replacement", { createdMs: 2 }],
  ["link", "suspension", { isSuspended: true }],
  ["link", "demotion", { role: "read-only" }],
  ["apiKey", "revocation", { apiKeys: [] }],
  ["s3Key", "revocation", { keys: [] }],
  ["s3Key", "new secret", { keys: [{ ...KEY, secretKey: new Secret("other-secret") }] }],
  ["s3Key", "key policy", { keys: [{ ...KEY, policy: "{}" }] }],
  ["s3Key", "user policy", { policy: "{}" }],
  ["oidc", "unbinding", { oidc: undefined }],
])("an operation of a %s sign-in stops at its next step after a brief %s", async (...row) => {
  const [method, , change] = row;
  const { start, update, records } = setUp(method);
  const finish = start(takeStep, "changed");
  update(change);
  update({});
  expect(await finish()).toBe("DENIED");
  expect(records).toEqual([expect.stringContaining("test")]);
});

test("changes that leave the caller its rights stop nothing", async () => {
  const { start, update } = setUp("s3Key");
  const finish = start(takeStep);
  update({ apiKeys: [], role: "user", displayName: "Ann", quota: { bytesMax: 1 } });
  expect(await finish()).toBe("done");
});

test("an operation does not start after a revocation", async () => {
  const { start, update, records } = setUp("apiKey");
  update({ apiKeys: [] });
  expect(await start(() => {}, "changed")()).toBe("DENIED");
  expect(records).toEqual([]);
});

test("a revoked caller gets no data, but a finished change is recorded", async () => {
  const { start, update, records } = setUp("apiKey");
  const [query, change] = [start(() => {}), start(() => {}, "changed")];
  update({ apiKeys: [] });
  expect([await query(), await change()]).toEqual(["DENIED", "done"]);
  expect(records).toEqual(["changed"]);
});

test("an operation outlasts an election, but not a long loss of the coordinator", async () => {
  const { start, clock, users } = setUp("apiKey");
  const [first, second] = [start(takeStep), start(takeStep)];
  users.staleSinceMs = clock.nowMs();
  clock.advance(MAX_UNVERIFIED_MS - 1);
  expect(await first()).toBe("done");
  clock.advance(1_000);
  expect(await second()).toBe("NoQuorum");
});

test("the removal of an OIDC provider stops the operations of its sign-ins", async () => {
  const { account, clock, state } = setUp("oidc");
  const revoked = new Promise((resolve) => account.watch(resolve));
  state.listProviders = async () => [];
  clock.advance(1_000);
  expect(await revoked).toMatchObject({ code: "DENIED" });
});

test("an operation of an OIDC sign-in stops if the providers stay unreadable", async () => {
  const { account, clock, state } = setUp("oidc");
  const reasons: unknown[] = [];
  account.watch(({ reason }) => reasons.push(reason));
  const pass = async (durationMs: number) => {
    for (let ms = 0; ms < durationMs; ms += 1_000) {
      clock.advance(1_000);
      await new Promise(setImmediate);
    }
  };
  await pass(2 * MAX_UNVERIFIED_MS);
  state.listProviders = () => Promise.reject(new Error("corrupt record"));
  await pass(MAX_UNVERIFIED_MS);
  expect(reasons).toEqual([]);
  await pass(1_000);
  expect(reasons).toEqual(["NoQuorum"]);
});

test("a user waits for its rate limit until that is lifted, and an admin does not wait", async () => {
  const { signal } = new AbortController();
  await setUp("apiKey").account.charge("bytesPerSecond", 1e9, signal);
  const { account, clock, update } = setUp("s3Key");
  const paid: number[] = [];
  for (const bytes of [300, 1e9])
    void account.charge("bytesPerSecond", bytes, signal).then(() => paid.push(bytes));
  const passSecond = async () => {
    clock.advance(1_000);
    await new Promise(setImmediate);
    return [...paid];
  };
  expect([await passSecond(), await passSecond()]).toEqual([[], [300]]);
  update({ rateLimit: undefined });
  expect(await passSecond()).toEqual([300, 1e9]);
});
