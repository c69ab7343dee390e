import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { PGS_PER_REPORT_MAX } from "../../../cluster/message/osd-report.ts";
import { ControllerRequests } from "../../../osd/daemon/controller-requests.ts";
import { osdIds } from "../../cluster/map/world.ts";

const ended = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const pg = (seed: number) => ({ pool: poolId(1), seed });

/** A controller that answers when it is told to. */
function world() {
  const asked: ControllerMessage[] = [];
  const answers: ((error?: Error) => void)[] = [];
  const failures: unknown[] = [];
  const request = (message: ControllerMessage): Promise<void> => {
    asked.push(message);
    return new Promise((resolve, reject) =>
      answers.push((error) => (error ? reject(error) : resolve())),
    );
  };
  const controller: object = { request };
  const requests = new ControllerRequests({
    osd: osdId(3),
    nonce: 7,
    controller: controller as ControllerClient,
    fail: (error) => failures.push(error),
  });
  const answer = async (error?: Error): Promise<void> => {
    answers.shift()?.(error);
    await ended();
  };
  return { requests, asked, answer, failures };
}

test("what many PGs ask for at once goes in one request, the newest word of each", async () => {
  const { requests, asked, answer } = world();
  requests.upThru(epoch(5));
  requests.upThru(epoch(9));
  requests.upThru(epoch(7));
  requests.pgTemp(pg(1), osdIds([1, 2]));
  requests.pgTemp(pg(1), osdIds([2, 3]));
  requests.pgTemp(pg(2), []);
  await ended();
  expect(asked).toEqual([{ type: "upThru", osd: 3, nonce: 7, epoch: 9 }]);
  await answer();
  expect(asked[1]).toMatchObject({
    type: "pgTemp",
    entries: [
      { pg: pg(1), osds: [2, 3] },
      { pg: pg(2), osds: [] },
    ],
  });
  await answer();
  expect(asked).toHaveLength(2);
});

test("more than fits into a request follows in the next", async () => {
  const { requests, asked, answer } = world();
  for (let seed = 0; seed <= PGS_PER_REPORT_MAX; seed++) requests.created(pg(seed));
  await ended();
  await answer();
  expect(asked.map((message) => (message.type === "pgsCreated" ? message.pgs.length : 0))).toEqual([
    PGS_PER_REPORT_MAX,
    1,
  ]);
});

test("a controller that cannot be reached ends nothing: whoever needs something asks again", async () => {
  const { requests, asked, answer, failures } = world();
  requests.upThru(epoch(5));
  await ended();
  await answer(new ClusterError("TIMEOUT", "no answer"));
  requests.upThru(epoch(5));
  await ended();
  expect([asked.length, failures]).toEqual([2, []]);
  await answer(new Error("a bug"));
  expect(failures).toHaveLength(1);
});
