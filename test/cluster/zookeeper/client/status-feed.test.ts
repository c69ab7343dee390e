import { expect, test } from "vitest";
import { StatusFeed } from "../../../../cluster/zookeeper/client/status-feed.ts";

test("tells everybody who listens, until they have heard enough", () => {
  const feed = new StatusFeed();
  const heard: string[] = [];
  const stop = feed.listen(({ status }) => heard.push(status));
  feed.listen(() => stop());
  feed.tell({ status: "connected", reason: "" });
  feed.tell({ status: "disconnected", reason: "a cut" });
  expect([heard, feed.current.reason]).toEqual([["connected"], "a cut"]);
});

test("waits for a status, and not if it is the current one", async () => {
  const feed = new StatusFeed();
  const ended = feed.until((status) => status === "closed");
  feed.tell({ status: "connected", reason: "" });
  feed.tell({ status: "closed", reason: "it was asked to" });
  expect(await ended).toMatchObject({ reason: "it was asked to" });
  expect(await feed.until((status) => status === "closed")).toBe(feed.current);
});
